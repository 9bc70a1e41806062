/**
 * Checks the blocks of many objects, for the searches that only the catalog can answer. Nearly all blocks are where
 * the layout wants them, and one call asks a volume about hundreds. Only the others are examined one by one.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { successor } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { RecordDecoder } from '../catalog/codec.ts';
import { allVersions, type Content, versionCodec } from '../catalog/records/version.ts';
import { type KeyRange, type Stored, scanRecords } from '../catalog/stored.ts';
import { allParts, partCodec } from '../catalog/uploads.ts';
import type { Revision } from '../kv/kv.ts';
import { withRetriedReads } from '../kv/retried-reads.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { walkContent } from '../object/content/manifest.ts';
import { slotsNeeded } from '../replica/core/spare.ts';
import { wanted } from '../replica/core/wanted.ts';
import { seemsIntact } from '../replica/readability.ts';
import { tryVolume } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';
import { hasCopies, maxCopiesPerCall } from '../volume/has-copies.ts';

type BlockWalkOptions = CallOptions & {
  /** Called for a manifest block that cannot be read. */
  readonly onUnreadable?: ((manifest: BlockAddress) => Promise<void>) | undefined;
};

export type ContentCheck<Finding> = BlockWalkOptions & {
  /** Older records are left out. */
  readonly writtenAfter?: Revision;
  /** No volume is asked about the other blocks. */
  readonly isAtRisk: (block: BlockAddress, layout: ClassLayout) => boolean;
  /** A block passes if the holders that count have enough of it. */
  readonly counts: (volume: VolumeId, block: BlockAddress) => boolean;
  /** Gets each block that has not passed, and returns undefined if it is fine after all. */
  readonly examine: (block: BlockAddress) => Promise<Finding | undefined>;
};

export type CheckedRecords<R, Finding> = {
  readonly records: number;
  /** The key at which the check continues. */
  readonly next: Uint8Array;
  readonly found: readonly { readonly record: R; readonly findings: readonly Finding[] }[];
};

const recordsPerStep = 500;
const atOnce = 16;

/** Checks all parts and then all versions, because a completed upload turns the former into the latter. */
export async function* checkAllContents<Finding>(
  storage: Storage,
  from: Uint8Array | undefined,
  check: ContentCheck<Finding>,
): AsyncGenerator<CheckedRecords<{ readonly key: string }, Finding>> {
  const isAtVersions = from !== undefined && from[0] === allVersions.from[0];
  if (!isAtVersions) yield* checkContents(storage, partCodec, { ...allParts, from: from ?? allParts.from }, check);
  yield* checkContents(storage, versionCodec, isAtVersions ? { ...allVersions, from } : allVersions, check);
}

export async function* checkContents<R extends Content, Finding>(
  storage: Storage,
  codec: RecordDecoder<R>,
  range: KeyRange,
  check: ContentCheck<Finding>,
): AsyncGenerator<CheckedRecords<R, Finding>> {
  const { kv, clock } = storage.repair;
  const pending: Stored<R>[] = [];
  let manifests = 0;
  for await (const stored of scanRecords(withRetriedReads(kv, clock), codec, range, { signal: check.signal })) {
    if (check.writtenAfter !== undefined && stored.revision <= check.writtenAfter) continue;
    pending.push(stored);
    if (stored.record.manifest !== undefined) manifests += 1;
    if (pending.length < recordsPerStep && manifests < atOnce) continue;
    manifests = 0;
    yield await checkRecords(storage, pending.splice(0), check);
  }
  if (pending.length > 0) yield await checkRecords(storage, pending, check);
}

type Candidate<R> = { readonly record: R; readonly block: BlockAddress; readonly layout: ClassLayout };

async function checkRecords<R extends Content, Finding>(
  storage: Storage,
  stored: readonly Stored<R>[],
  check: ContentCheck<Finding>,
): Promise<CheckedRecords<R, Finding>> {
  const { signal, onUnreadable } = check;
  const steps = new Steps(storage.repair.clock);
  const byRecord = new Map<R, Finding[]>();
  const batch: Candidate<R>[] = [];
  const flush = async () => {
    await mapBounded(await findUnconfirmed(storage, batch.splice(0), check), atOnce, async ({ record, block }) => {
      const finding = await check.examine(block);
      if (finding !== undefined) byRecord.getOrInsertComputed(record, () => []).push(finding);
    });
  };
  let seen = 0;
  await mapBounded(stored, atOnce, async ({ record }) => {
    for await (const block of blocksIn(storage, record, { signal, onUnreadable })) {
      const layout = await storage.layouts.current(block.classId, { signal });
      if (check.isAtRisk(block, layout)) batch.push({ record, block, layout });
      if (batch.length === maxCopiesPerCall) await flush();
      if (++seen > maxCopiesPerCall && steps.isPauseDue()) await steps.pause({ signal });
    }
  });
  await flush();
  const found = stored.map(({ record }) => ({ record, findings: byRecord.get(record) ?? [] }));
  const next = successor((stored.at(-1) as Stored<R>).key);
  return { records: stored.length, next, found: found.filter(({ findings }) => findings.length > 0) };
}

/** Returns those of the blocks for which `seemsIntact` does not hold. */
export async function findDoubtful<Block extends Pick<BlockAddress, 'name' | 'classId'>>(
  storage: Storage,
  blocks: readonly Block[],
  { signal }: CallOptions,
): Promise<Block[]> {
  const { own, elsewhere } = storage.unreadable;
  const counts = (_: VolumeId, { classId, name }: BlockAddress) =>
    ![own, elsewhere].some((unreadable) => unreadable.has(`${classId} ${name}`));
  const candidates: Candidate<Block>[] = [];
  for (const record of blocks) {
    const { name, classId } = record;
    const layout = await storage.layouts.current(classId, { signal });
    candidates.push({ record, block: { name, classId, fragment: 0 }, layout });
  }
  const doubtful: Block[] = [];
  while (candidates.length > 0) {
    const unconfirmed = await findUnconfirmed(storage, candidates.splice(0, maxCopiesPerCall), { counts, signal });
    await mapBounded(unconfirmed, atOnce, async ({ record }) => {
      if (!(await seemsIntact(storage, record, { signal }))) doubtful.push(record);
    });
  }
  return doubtful;
}

/** Asks as few holders as would be enough, and then others in place of those that lack the block or do not answer. */
async function findUnconfirmed<R>(
  { repair: { registry, clock } }: Storage,
  candidates: readonly Candidate<R>[],
  { counts, signal }: Pick<ContentCheck<unknown>, 'counts' | 'signal'>,
): Promise<Candidate<R>[]> {
  const searches = candidates.map((candidate) => {
    const { layout, block } = candidate;
    const unasked = wanted(layout, block.name).flatMap(({ volume: id, address }) => {
      const volume = id !== undefined && !registry.isOffline(id) && counts(id, block) ? registry.volume(id) : undefined;
      return volume === undefined ? [] : { volume, address };
    });
    return { candidate, unasked, needed: slotsNeeded(block.classId) };
  });
  for (;;) {
    const questions = searches.flatMap((search) =>
      search.unasked.splice(0, search.needed).map((slot) => ({ ...slot, search })),
    );
    if (questions.length === 0) return searches.filter(({ needed }) => needed > 0).map(({ candidate }) => candidate);
    await mapBounded([...Map.groupBy(questions, ({ volume }) => volume)], atOnce, async ([volume, asked]) => {
      const addresses = asked.map(({ address }) => address);
      const answers = await tryVolume(clock, volume.id, { signal }, (call) => hasCopies(volume, addresses, call));
      for (const [at, { search }] of asked.entries()) if (answers?.[at] === true) search.needed -= 1;
    });
  }
}

/**
 * The blocks of an object or part. If a manifest cannot be read, the manifest's own block is returned, but not the
 * blocks that it lists.
 */
export async function* blocksIn(
  storage: Storage,
  content: Content,
  { onUnreadable, ...options }: BlockWalkOptions,
): AsyncGenerator<BlockAddress> {
  const { classId } = content;
  const manifests: BlockAddress[] = [];
  const onManifest = ({ name }: Pick<BlockAddress, 'name'>) => manifests.push({ name, classId, fragment: 0 });
  try {
    for await (const { ref } of walkContent(storage.context, content, { ...options, onManifest, skipsRepeats: true }))
      yield { name: ref.name, classId, fragment: 0 };
  } catch (error) {
    if (!isCopysetError(error, 'block.unavailable')) throw error;
    const unreadable = manifests.at(-1);
    if (unreadable !== undefined) await onUnreadable?.(unreadable);
  }
  yield* manifests;
}
