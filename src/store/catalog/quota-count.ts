/**
 * Counts the versions of a bucket for its first quota, while clients keep writing. The change log lacks the size of a
 * deleted version. So while a quota is pending, each writer adds a *note* to its commit, which lists the versions that
 * it adds and removes. Notes overwrite each other, and are read from the log. The count repeats these steps:
 *
 * 1. It adds up some pages of versions. Each page is a snapshot at a known revision.
 * 2. It reads the notes up to the last of those revisions. A noted version counts if its page was read before the note.
 * 3. It stores its subtotal, from which any node can continue.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { compareBytes, equalBytes, successor } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Commit, Expectation, Kv, Revision } from '../kv/kv.ts';
import { findBucket } from './buckets.ts';
import { type CountedVersion, counted, countedVersionDecoder } from './charges.ts';
import { openCursor, removeCursor } from './positions.ts';
import type { BucketRecord } from './records/bucket.ts';
import {
  quotaCountCodec,
  quotaCountKey,
  quotaNoteCodec,
  quotaNoteKey,
  quotaNotesOf,
  type Subtotal,
} from './records/quota-count.ts';
import { operationsPerContent, type VersionRecord, versionKey, versionsIn } from './records/version.ts';
import { planCharge, removeContentCounts } from './shared-content.ts';
import type { Stamps } from './stamps.ts';
import { absent, asRead, deleteRange, readRecord, transact, unchanged } from './stored.ts';

const notesPerNode = 64;
const pageSize = 500;
/** A read of etcd's log has a high fixed cost, so many pages share one. */
const pagesPerStep = 40;

type NotedChange = {
  readonly added: readonly VersionRecord[];
  readonly removed: readonly VersionRecord[];
  readonly stamps: Stamps | undefined;
};

/**
 * The commit expects the previous note. Otherwise two notes could share a revision, and the log would have only one.
 */
export async function planNote(
  kv: Kv,
  bucket: BucketRecord,
  { added, removed, stamps }: NotedChange,
  call: CallOptions,
) {
  const key = quotaNoteKey(bucket.id, stamps?.nodeNumber ?? 0, stamps?.nextIndex(notesPerNode) ?? 0);
  const previous = await readRecord(kv, quotaNoteCodec, key, call);
  const noted = (version: VersionRecord) => ({ key: versionKey(bucket.id, version), ...counted(version) });
  const note = { serial: (previous?.record.serial ?? 0) + 1, added: added.map(noted), removed: removed.map(noted) };
  return { expect: [asRead(key, previous)], put: [{ key, value: quotaNoteCodec.encode(bucket, note) }], delete: [] };
}

/** Call this after the commit that has ended the count. */
export async function removeNotes(kv: Kv, bucket: BucketRecord, call: CallOptions): Promise<void> {
  await deleteRange(kv, quotaNotesOf(bucket.id), [absent(quotaCountKey(bucket.id))], call);
  await removeCursor(kv, cursorNameOf(bucket), call);
}

function cursorNameOf({ id }: BucketRecord): string {
  return `quota ${id}`;
}

export function objectsIn(versions: readonly Pick<CountedVersion, 'isDeleteMarker'>[]): number {
  return versions.filter(({ isDeleteMarker }) => !isDeleteMarker).length;
}

/** The versions before the key `to`, and after those of the previous page, were counted as they were at `revision`. */
type Page = { readonly to: Uint8Array; readonly revision: Revision };

type Start = {
  readonly bucket: BucketRecord;
  readonly run: Revision;
  readonly value: Uint8Array;
  readonly subtotal: Subtotal;
};

export class QuotaCount {
  readonly #kv: Kv;
  readonly #bucket: BucketRecord;
  readonly #run: Revision;
  readonly #call: CallOptions;
  readonly #subtotal: { -readonly [Field in keyof Subtotal]: Subtotal[Field] };
  /** The record of the count, as this process has last written it. */
  #value: Uint8Array;

  private constructor(kv: Kv, { bucket, run, value, subtotal }: Start, call: CallOptions) {
    this.#kv = kv;
    this.#bucket = bucket;
    this.#run = run;
    this.#value = value;
    this.#subtotal = { ...subtotal };
    this.#call = call;
  }

  /** Continues the count if the log still allows that, or begins it. Resolves with undefined if no quota is pending. */
  static async takeOver(kv: Kv, name: string, call: CallOptions): Promise<QuotaCount | undefined> {
    const attempt = async () => {
      const found = await findBucket(kv, name, call);
      const bucket = found.record;
      if (bucket.pendingQuotaBytes === undefined) return { commit: {}, value: undefined };
      const key = quotaCountKey(bucket.id);
      const stored = await readRecord(kv, quotaCountCodec, key, call);
      const { revision, trimmedTo, incarnation } = await kv.status(call);
      const last = stored?.record.subtotal;
      const usable = last?.incarnation === incarnation && last.revision >= trimmedTo ? last : undefined;
      const subtotal = usable ?? { from: versionsIn(bucket.id).from, revision, incarnation, bytes: 0, objects: 0 };
      const value = quotaCountCodec.encode(bucket, { run: revision, subtotal: usable });
      const commit = { expect: [unchanged(found), asRead(key, stored)], put: [{ key, value }] };
      return { commit, value: new QuotaCount(kv, { bucket, run: revision, value, subtotal }, call) };
    };
    return await transact<QuotaCount | undefined>(kv, attempt, call);
  }

  /** This holds until another process takes the count over, or the pending quota is removed. */
  get expectation(): Expectation {
    return { kind: 'value', key: quotaCountKey(this.#bucket.id), value: this.#value };
  }

  async scan(onProgress?: (versions: number) => void): Promise<void> {
    const [kv, call, subtotal] = [this.#kv, this.#call, this.#subtotal];
    const { from, to } = versionsIn(this.#bucket.id);
    if (equalBytes(subtotal.from, from))
      await removeContentCounts(kv, this.#bucket.id, (change) => this.#commit(change), call);
    while (!equalBytes(subtotal.from, to)) {
      await openCursor(kv, cursorNameOf(this.#bucket), { ...call, from: subtotal.revision });
      const pages: Page[] = [{ to: subtotal.from, revision: subtotal.revision }];
      while (pages.length <= pagesPerStep && !equalBytes(subtotal.from, to)) {
        const { entries, more, revision } = await kv.range({ from: subtotal.from, to, limit: pageSize }, call);
        const versions = entries.map(({ value }) => counted(countedVersionDecoder.decode(value)));
        await this.#charge('added', versions);
        const last = entries.at(-1);
        subtotal.from = more && last !== undefined ? successor(last.key) : to;
        pages.push({ to: subtotal.from, revision });
        onProgress?.(entries.length);
      }
      await this.#applyNotes(pages, Math.max(...pages.map(({ revision }) => revision)));
      await this.#commit({}, subtotal);
    }
  }

  /** Call this after `scan`. The result is exact if the bucket's writes are paused. */
  async catchUp(): Promise<Pick<Subtotal, 'bytes' | 'objects'>> {
    const subtotal = this.#subtotal;
    const { revision: end } = await this.#kv.status(this.#call);
    await this.#applyNotes([{ to: subtotal.from, revision: subtotal.revision }], end);
    if ((await this.#kv.status(this.#call)).incarnation !== subtotal.incarnation)
      throw new CopysetError(
        'conflict',
        `The catalog has failed over, so bucket ${this.#bucket.name} will be counted again`,
      );
    return { bytes: subtotal.bytes, objects: subtotal.objects };
  }

  async #applyNotes(pages: readonly Page[], end: Revision): Promise<void> {
    const subtotal = this.#subtotal;
    const notes = quotaNotesOf(this.#bucket.id);
    while (subtotal.revision < end) {
      const changes = await this.#kv.changes(subtotal.revision, pageSize, this.#call);
      const [added, removed]: [CountedVersion[], CountedVersion[]] = [[], []];
      for (const { revision, puts } of changes.filter((change) => change.revision <= end)) {
        const wasMissed = ({ key }: { readonly key: Uint8Array }) =>
          revision > (pages.find(({ to }) => compareBytes(key, to) < 0)?.revision ?? end);
        for (const { key, value } of puts) {
          if (compareBytes(key, notes.from) < 0 || compareBytes(key, notes.to) >= 0) continue;
          const note = quotaNoteCodec.decode(value);
          added.push(...note.added.filter(wasMissed));
          removed.push(...note.removed.filter(wasMissed));
        }
      }
      // In this order, no count of shared content falls below zero.
      await this.#charge('added', added);
      await this.#charge('removed', removed);
      subtotal.revision = Math.min(end, changes.at(-1)?.revision ?? end);
    }
  }

  /** Also writes the counts of shared content. */
  async #charge(kind: 'added' | 'removed', versions: readonly CountedVersion[]): Promise<void> {
    const maxShared = Math.floor((this.#kv.limits.maxOpsPerCommit - 2) / operationsPerContent);
    const shared = versions.filter(({ contentId }) => contentId !== undefined);
    const batches = [versions.filter(({ contentId }) => contentId === undefined)];
    while (shared.length > 0) batches.push(shared.splice(0, maxShared));
    for (const batch of batches) {
      const { bytes, ...counts } = await planCharge(this.#kv, this.#bucket.id, { [kind]: batch }, this.#call);
      if (counts.expect.length > 0) await this.#commit(counts);
      this.#subtotal.bytes += bytes;
    }
    this.#subtotal.objects += (kind === 'added' ? 1 : -1) * objectsIn(versions);
  }

  /** A commit that changes counts of shared content erases the stored subtotal, which no longer matches them. */
  async #commit({ expect = [], put = [], ...change }: Commit, subtotal?: Subtotal): Promise<true> {
    const { id, name } = this.#bucket;
    const value = quotaCountCodec.encode(this.#bucket, { run: this.#run, subtotal });
    const commit = {
      ...change,
      expect: [this.expectation, ...expect],
      put: [{ key: quotaCountKey(id), value }, ...put],
    };
    if (!(await this.#kv.commit(commit, this.#call)).committed)
      throw new CopysetError(
        'conflict',
        `Another command or node has taken over the quota of bucket ${name}; see \`copyset status\``,
      );
    this.#value = value;
    return true;
  }
}
