/**
 * Deletes the snapshots that the retention does not keep, and the data that only they needed.
 *
 * 1. It finds the blocks that the kept snapshots need. If it cannot read some of them, it deletes nothing, and
 *    names them all. The operator can give them up with `copyset backup rm`.
 * 2. It deletes the other snapshots, and then their segments.
 * 3. It deletes the packs that have no needed block. That frees space in a full repository without writing much.
 * 4. It copies the needed blocks out of packs that are mostly garbage, and deletes those.
 *
 * A pack is first listed as *retired*, and deleted only if the job still has write access afterwards. A backup that
 * begins later sees the list and stores those blocks again, so even a delete that arrives very late does no harm.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { type BlockName, decodeBlockName, encodeBlockName } from '../../base/block-name.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import { allVersions, contentDecoder } from '../../store/catalog/records/version.ts';
import type { Put } from '../../store/kv/kv.ts';
import { NeededKeys } from './needed-keys.ts';
import { blocksOf, Records } from './records.ts';
import type { Location, Pack } from './repository/block-index.ts';
import { closeScratch, openScratch } from './repository/local-database.ts';
import type { BlockReader } from './repository/packs.ts';
import { tagBytes } from './repository/seal.ts';
import type { Repository, WorkOptions } from './repository.ts';
import { chooseKept, type Retention } from './retention.ts';
import { idOfSnapshotFile, printTime, type Snapshot, shortId } from './snapshot.ts';
import { noteDamage } from './verify.ts';
import { inspect, missingSnapshots, type Source, takeWriteAccess, type WriteAccess } from './write-access.ts';

export type PruneOptions = WorkOptions & {
  readonly keep: Retention;
  readonly nowMs: number;
  readonly dryRun?: boolean | undefined;
  /** Leaves the segments to a later pruning, which saves listing them. */
  readonly keepsSegments?: boolean;
  /** Rejects with `conflict`, and deletes nothing, unless these are still the snapshots that can be read. */
  readonly expected?: readonly Snapshot[];
};

/** A pack is rewritten if less than this share of its blocks' bytes is needed. */
const minNeededShare = 0.5;
/** Step 4 deletes after this many packs, which limits the additional space that it needs. */
const packsPerStep = 32;
const deletesPerStep = 500;
/** The next copy of the catalog waits while the thousands of segments of an old base are deleted. */
const deleteBounds = { atOnce: 16, maxBytes: 16, bytesOf: () => 1 };

/**
 * `freedBytes` counts the garbage in the deleted packs, and `neededKeys` are those of the kept snapshots. Rejects with
 * `format.damaged` in step 1.
 */
export async function prune(repository: Repository, source: Source, options: PruneOptions) {
  const { keep, nowMs, dryRun, expected, signal } = options;
  const { packs, index } = repository;
  // A dry run takes no write access, because that would bind an empty repository to this store.
  const access = dryRun === true ? undefined : await takeWriteAccess(repository, source, { signal });
  const { snapshots, damaged, last } = access ?? (await inspect(repository, source, { signal }));
  const idsOf = (list: readonly Snapshot[]) => list.map(({ id }) => id).join();
  if (expected !== undefined && idsOf(snapshots) !== idsOf(expected))
    throw new CopysetError('conflict', 'Nothing was pruned, because the snapshots have changed');
  if (access === undefined) await packs.refresh({ signal });
  const hadSamePacks = packs.stillHas(last.packs);
  const kept = chooseKept(snapshots, keep, nowMs);
  if (!repository.isInVolume) {
    // An interrupted restore can continue only with the snapshot with which it began.
    const inUse = new Set((await listBuckets(source.kv, { signal })).map(({ restore }) => restore?.snapshot));
    // After a crash, the last snapshot that the catalog knows need not be the newest. The next pruning would miss it.
    inUse.add(last.snapshot);
    for (const snapshot of snapshots) if (inUse.has(snapshot.id)) kept.add(snapshot);
  }
  const removed = snapshots.filter((snapshot) => !kept.has(snapshot));
  using needed = new NeededBlocks(repository);
  const broken = await needed.mark(
    snapshots.filter((snapshot) => kept.has(snapshot)),
    { signal },
  );
  await index.verify(() => repository.pause({ signal }));
  const unreadable = [...damaged.map(idOfSnapshotFile), ...missingSnapshots({ snapshots, damaged, last })];
  // No command reaches the copies of a catalog, and a new one has just been made, so damaged ones are simply deleted.
  const ids = [...broken.map(({ id }) => id), ...(repository.isInVolume ? [] : unreadable)];
  if (access !== undefined && needed.damagedFiles.size > 0)
    await noteDamage(repository, source, [...needed.damagedFiles], { signal });
  if (ids.length > 0) throw blockedBy(ids, broken);
  const dataBytes = ({ bytes, start }: Pack) => bytes - 2 * start;
  const isSparse = (pack: Pack) =>
    packs.retired.has(pack.id) || needed.bytesIn(pack) < minNeededShare * dataBytes(pack);
  const victims = index.packs.filter(isSparse);
  const freedBytes = victims.reduce((sum, pack) => sum + pack.bytes - needed.bytesIn(pack), 0);
  const result = { removed, freedBytes, neededKeys: needed.keys.list };
  if (access === undefined) return result;
  await deleteDocuments(repository, access, { kept: [...kept], removed }, options);
  const sparse = victims.filter((pack) => needed.bytesIn(pack) > 0);
  const unneeded = victims.filter((pack) => needed.bytesIn(pack) === 0).map(({ id }) => id);
  // A pack without a readable index is useless. It is deleted once a drill has found it.
  const useless = packs.unreadable.filter((id) => packs.retired.has(id) && !packs.failing.has(id));
  await deleteInSteps(repository, access, [...unneeded, ...useless], { signal });
  for (let at = 0; at < sparse.length; at += packsPerStep) {
    const emptied = await copyNeeded(repository, needed, sparse.slice(at, at + packsPerStep), { signal });
    await deletePacks(repository, access, emptied, { signal });
    options.onProgress?.({ done: Math.min(sparse.length, at + packsPerStep), total: sparse.length });
  }
  if (hadSamePacks) await access.commit({ ...access.last, packs: packs.digest() });
  if (victims.length > 0) await index.compact(() => repository.pause({ signal }));
  return result;
}

/** The error is stored in the catalog, so its command names a limited number of snapshots. */
const maxNamedSnapshots = 200;

/** `ids` are those of all snapshots that cannot be read, and `dated` has the ones whose own files are intact. */
function blockedBy(ids: readonly string[], dated: readonly Snapshot[]): CopysetError {
  const [first, last] = [dated[0], dated.at(-1)].map((each) => each && printTime(each.atMs));
  const when = first === undefined ? '' : first === last ? ` (of ${first})` : ` (from ${first} to ${last})`;
  const problem = `Nothing was pruned, because ${counted(ids.length, 'snapshot is', 'snapshots are')} damaged${when}`;
  const command = `copyset backup rm ${ids.slice(0, maxNamedSnapshots).map(shortId).join()} --force`;
  const hint = `bring back the lost files, or give up whatever can still be restored from there with \`${command}\``;
  return new CopysetError('format.damaged', problem, { details: { hint, commands: [command] } });
}

/** Step 2. The segments are listed before write access is checked, so none of them belongs to a later job. */
async function deleteDocuments(
  { documents }: Repository,
  access: WriteAccess,
  { kept, removed }: { readonly kept: readonly Snapshot[]; readonly removed: readonly Snapshot[] },
  { signal, keepsSegments = false }: PruneOptions,
): Promise<void> {
  const options = { signal };
  const segments = keepsSegments ? new Map<string, number>() : await documents.list('catalog', options);
  const listed = new Map([...segments, ...(await documents.list('snapshots', options))]);
  const needed = new Set(
    kept.flatMap(({ id, segments }) => [`snapshots/${id}`, ...segments.map((each) => `catalog/${each}`)]),
  );
  await access.commit();
  for (const name of [...removed.map(({ id }) => `snapshots/${id}`), ...access.damaged])
    await documents.delete(name, options);
  const unneeded = segments.keys().filter((name) => !needed.has(name));
  await eachBounded(unneeded, deleteBounds, (name) => documents.delete(name, options), options);
  // A crash can leave a document with one copy.
  for (const name of needed) if (listed.get(name) === 1) await documents.repair(name, options);
}

/** The list of one step fits into the reserve of a full repository. */
async function deleteInSteps(
  repository: Repository,
  access: WriteAccess,
  ids: readonly string[],
  options: CallOptions,
) {
  for (let at = 0; at < ids.length; at += deletesPerStep)
    await deletePacks(repository, access, ids.slice(at, at + deletesPerStep), options);
}

async function deletePacks(
  repository: Repository,
  access: WriteAccess,
  doomed: readonly string[],
  options: CallOptions,
) {
  const { packs, index, files } = repository;
  if (doomed.length === 0) return;
  const ids = new Set(doomed);
  await repository.usingReserve(() => packs.setRetired(packs.retired.union(ids), options), options);
  await access.commit();
  for (const id of ids) {
    await files.delete(`packs/${id}`, options);
    index.forget(id);
  }
  await packs.setRetired(
    packs.retired.intersection(new Set([...index.packs.map(({ id }) => id), ...packs.unreadable])).difference(ids),
    options,
  );
}

/** Resolves with the packs that are no longer needed. A pack with a needed block that cannot be read is kept. */
async function copyNeeded(repository: Repository, needed: NeededBlocks, sparse: readonly Pack[], options: CallOptions) {
  const [reader, writer] = [repository.packs.reader(options), repository.packs.writer(options)];
  const emptied: string[] = [];
  try {
    for (const pack of sparse) {
      // Counting also notices a name that the scratch file has lost.
      let copiedBytes = 0;
      for (const name of needed.namesIn(pack)) {
        const block = await reader.read(name);
        if (block === undefined) continue;
        copiedBytes += block.byteLength + tagBytes;
        await writer.add(name, block);
      }
      if (copiedBytes === needed.bytesIn(pack)) emptied.push(pack.id);
    }
    await writer.flush();
  } finally {
    await writer.settled();
  }
  return emptied;
}

/** The blocks that the kept snapshots need. A block that is in several packs is assigned to one of them. */
class NeededBlocks {
  readonly keys = new NeededKeys();
  /** The packs in which a manifest cannot be read, and on which the next backup would still rely. */
  readonly damagedFiles = new Set<string>();
  readonly #repository: Repository;
  readonly #database;
  readonly #add;
  readonly #bytes = new Map<string, number>();

  constructor(repository: Repository) {
    this.#repository = repository;
    const schema = 'CREATE TABLE needed (pack TEXT, at INT, name BLOB, PRIMARY KEY (pack, at)) WITHOUT ROWID';
    this.#database = openScratch(repository.workDir, schema);
    this.#add = this.#database.prepare('INSERT OR IGNORE INTO needed VALUES (?, ?, ?)');
  }

  /**
   * Step 1. Resolves with the snapshots that cannot be read. If a snapshot continues the one before it, only the
   * versions in its own segments are looked at.
   */
  async mark(snapshots: readonly Snapshot[], options: CallOptions): Promise<Snapshot[]> {
    using records = new Records(this.#repository);
    const reader = this.#repository.packs.reader(options);
    const broken: Snapshot[] = [];
    /** The segments that `records` has, or undefined after a failure. */
    let loaded: readonly string[] | undefined;
    for (const snapshot of snapshots.filter(({ scope }) => scope === 'store')) {
      const { id, segments } = snapshot;
      const done = loaded?.every((each, at) => segments[at] === each) ? loaded.length : 0;
      if (done === 0) {
        await records.requireAll(options);
        records.clear();
      }
      records.round += 1;
      try {
        await records.load({ id, segments: segments.slice(done) }, options);
        await this.#markVersions(snapshot, records.existing(allVersions, { ...options, round: records.round }), reader);
        loaded = segments;
      } catch (error) {
        if (!isCopysetError(error, 'format.damaged')) throw error;
        broken.push(snapshot);
        loaded = undefined;
      }
    }
    await records.requireAll(options);
    return broken;
  }

  async #markVersions({ unreadable }: Snapshot, versions: AsyncIterable<Put>, reader: BlockReader): Promise<void> {
    // Without its manifest, the other blocks of a version would look like garbage. The pack may only be away.
    const readManifest = async (name: BlockName) => {
      const content = await reader.read(name);
      const { index, packs } = this.#repository;
      if (content !== undefined || (unreadable > 0 && index.find(name).length === 0)) return content;
      for (const { pack } of index.find(name))
        if (!packs.retired.has(pack.id)) this.damagedFiles.add(`packs/${pack.id}`);
      throw new CopysetError('format.damaged', 'a manifest cannot be read');
    };
    const { clock } = this.#repository;
    for await (const { value } of versions) {
      this.keys.addVersion(value);
      for await (const { name } of blocksOf(contentDecoder.decode(value), readManifest, { clock }))
        await this.#need(name, reader);
    }
  }

  /**
   * Of several copies, one is chosen that can be read, because the others may be deleted. If none can, all are kept.
   */
  async #need(name: BlockName, reader: BlockReader): Promise<void> {
    const { index, packs } = this.#repository;
    const isRetired = ({ pack }: Location) => Number(packs.retired.has(pack.id));
    const locations = index.find(name).sort((left, right) => isRetired(left) - isRetired(right));
    for (const location of locations.length > 1 ? locations : [])
      if ((await reader.readAt(location)) !== undefined) return this.#keep(location);
    for (const location of locations) this.#keep(location);
  }

  #keep({ pack, at, name, bytes }: Location): void {
    if (this.#add.run(pack.id, at, encodeBlockName(name)).changes > 0)
      this.#bytes.set(pack.id, this.bytesIn(pack) + bytes);
  }

  bytesIn({ id }: Pack): number {
    return this.#bytes.get(id) ?? 0;
  }

  namesIn({ id }: Pack): BlockName[] {
    const rows = this.#database.prepare('SELECT name FROM needed WHERE pack = ? ORDER BY at').all(id);
    return rows.map(({ name }) => decodeBlockName(name as Uint8Array));
  }

  [Symbol.dispose](): void {
    closeScratch(this.#database);
  }
}
