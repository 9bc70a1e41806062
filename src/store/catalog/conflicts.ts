/**
 * Finds the conflicts of a multi-primary bucket. Two sites that write the same key at the same time both keep their
 * version, and the newer one hides the other. A version is in conflict if all of this is true:
 *
 * 1. A newer version from another site was written without knowing it. Each version names its parent, which was current
 *    when it was written, so it knew nothing that sorts between the two. A `null` version is also in conflict with
 *    any newer `null` version, because that has replaced all that its client could see.
 * 2. It is the parent of no version. Otherwise a client has overwritten it on purpose.
 * 3. No newer version has the same content. Otherwise nothing is hidden, or the version has been restored.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Kv } from '../kv/kv.ts';
import type { BucketRecord } from './records/bucket.ts';
import { siteNumberOf, versionCodec, versionsIn } from './records/version.ts';
import { realIdOf } from './stamps.ts';
import { scanRecords } from './stored.ts';

const decoder = versionCodec.only(
  ...(['key', 'stamp', 'site', 'parentStamp', 'parentSite', 'isNull', 'isDeleteMarker', 'modifiedAtMs'] as const),
  ...(['bytes', 'etag', 'contentType', 'metadata'] as const),
);

export type ComparedVersion = ReturnType<typeof decoder.decode>;

export type VersionConflict = {
  /** The newest version that was written without knowing `other`. */
  readonly winner: ComparedVersion;
  /** The id that listings show for the winner. */
  readonly winnerId: string;
  /** Whether the winner is the current version of its key. */
  readonly isCurrent: boolean;
  readonly other: ComparedVersion;
};

/**
 * Yields one item for each version under the prefix: its conflict, or undefined if it has none. A caller can therefore
 * pause anywhere. Versions that change during the scan may or may not be considered.
 */
export async function* scanForConflicts(
  kv: Kv,
  bucket: BucketRecord,
  { prefix, signal }: CallOptions & { readonly prefix?: string | undefined } = {},
): AsyncGenerator<VersionConflict | undefined> {
  let newer: NewerVersions | undefined;
  for await (const { record } of scanRecords(kv, decoder, versionsIn(bucket.id, prefix), { signal })) {
    if (newer?.current.key !== record.key) newer = new NewerVersions(record);
    const conflict = newer.findConflict(record);
    newer.add(record);
    yield conflict;
  }
}

/**
 * Takes the `null` versions of a key, newest first, and returns those that a write or a delete must keep, because they
 * are in conflict. A `successor` ends the conflict of a version whose content it has, or that it sorts below.
 */
export function hiddenByConflict<T extends { readonly record: ComparedVersion }>(
  nulls: readonly T[],
  successor?: ComparedVersion,
): T[] {
  if (nulls[0] === undefined || nulls.length === 1) return [];
  const newer = new NewerVersions(nulls[0].record);
  return nulls.filter(({ record }) => {
    const isHidden = newer.findConflict(record) !== undefined && !record.isDeleteMarker;
    newer.add(record);
    const isEnded = successor && (successor.stamp <= record.stamp || contentOf(successor) === contentOf(record));
    return isHidden && !isEnded;
  });
}

/** Only the contents of this many of a key's newest versions are remembered. */
const maxContents = 10_000;

/** The scan reads a key's versions from newest to oldest. This class summarizes those that it has already read. */
class NewerVersions {
  readonly current: ComparedVersion;
  /** The versions whose parents the scan has not passed yet, newest first. Each site has at most one of them. */
  #open: ComparedVersion[] = [];
  #newestNull: ComparedVersion | undefined;
  readonly #contents = new Set<string>();

  constructor(current: ComparedVersion) {
    this.current = current;
  }

  findConflict(other: ComparedVersion): VersionConflict | undefined {
    if (siteNumberOf(other) === 0 || this.#open.some((version) => compareParent(version, other) === 0))
      return undefined;
    const unaware = this.#open.filter((version) => compareParent(version, other) < 0);
    const winner =
      (other.isNull ? this.#newestNull : undefined) ??
      unaware.find((version) => ![0, siteNumberOf(other)].includes(siteNumberOf(version)));
    if (winner === undefined || this.#contents.has(contentOf(other))) return undefined;
    const winnerId = winner === this.#newestNull ? 'null' : realIdOf(winner);
    return { winner, winnerId, isCurrent: winner === this.current, other };
  }

  add(version: ComparedVersion): void {
    const site = siteNumberOf(version);
    this.#open = this.#open.filter((each) => siteNumberOf(each) !== site && compareParent(each, version) < 0);
    this.#open.push(version);
    if (version.isNull) this.#newestNull ??= version;
    if (this.#contents.size < maxContents) this.#contents.add(contentOf(version));
  }
}

/** The result is negative if the child has no parent, or its parent is older than the other version. */
function compareParent({ parentStamp, parentSite = 0 }: ComparedVersion, other: ComparedVersion): number {
  if (parentStamp === undefined) return -1;
  // If two versions have the same stamp, the one with the lower site number is newer.
  return parentStamp - other.stamp || other.site - parentSite;
}

/** All delete markers have the same content. */
function contentOf({ etag, contentType, metadata }: ComparedVersion): string {
  return JSON.stringify([etag, contentType, metadata]);
}
