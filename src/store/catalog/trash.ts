/**
 * The trash lists blocks that garbage collection found unreferenced. A write that needs such a block protects it: it
 * deletes the record, and the collector leaves the block alone. docs/design/garbage-collection.md explains why that
 * is safe.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, successor } from '../../base/bytes.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import {
  allTrash,
  blockOfTrashKey,
  type TrashedBlock,
  type TrashRecord,
  trashCodec,
  trashKey,
} from './records/trash.ts';
import { repairCodec, repairKey } from './repair-queue.ts';
import { absent, commitEach, readRecord, type Stored, scanRecords, unchanged } from './stored.ts';

export type TrashEntry = Stored<TrashRecord> & {
  readonly block: TrashedBlock;
  /** The commit that put the block into the trash. */
  readonly revision: Revision;
};

/** Rejects if the catalog may have lost commits since the pass of garbage collection began. */
export type ConfirmCatalog = (options: CallOptions) => Promise<void>;

/** Takes the block out of the trash, if it is there. Call this before the first write of a block to any volume. */
export async function protectBlock(kv: Kv, block: TrashedBlock, options: CallOptions = {}): Promise<void> {
  const trash = await readRecord(kv, trashCodec, trashKey(block), options);
  if (trash !== undefined) await kv.commit({ delete: [trash.key] }, options);
}

/**
 * Adds blocks to the trash. They must be given in ascending order. Resolves with the number of blocks that were not in
 * the trash before. With `isEssential`, the commits succeed even if the catalog is full.
 */
export async function trashBlocks(
  kv: Kv,
  blocks: readonly TrashedBlock[],
  nowMs: number,
  { isEssential = false, ...options }: CallOptions & { readonly isEssential?: boolean } = {},
): Promise<number> {
  const keys = blocks.map(trashKey);
  const [first, last] = [keys[0], keys.at(-1)];
  if (first === undefined || last === undefined) return 0;
  const present = new Set<string>();
  for await (const { key } of scanRecords(kv, trashCodec, { from: first, to: successor(last) }, options))
    present.add(hex(key));
  const value = trashCodec.encode({ sinceMs: Math.floor(nowMs) });
  const changes = keys
    .filter((key) => !present.has(hex(key)))
    .map((key) => ({ expect: [absent(key)], put: [{ key, value }], isEssential }));
  return (await commitEach(kv, changes, options)).length;
}

/** Reads at most `limit` entries of the trash from one snapshot, between the keys `from` and `to`. */
export async function readTrash(
  kv: Kv,
  { from, to = allTrash.to, limit }: { readonly from: Uint8Array; readonly to?: Uint8Array; readonly limit: number },
  options: CallOptions = {},
): Promise<readonly TrashEntry[]> {
  const { entries } = await kv.range({ from, to, limit }, options);
  return entries.map(({ key, value, revision }) => {
    return { key, value, revision, record: trashCodec.decode(value), block: blockOfTrashKey(key) };
  });
}

/** Takes blocks out of the trash that turned out to be referenced. Resolves with the number of removed entries. */
export async function restoreBlocks(kv: Kv, trash: readonly TrashEntry[], options: CallOptions = {}): Promise<number> {
  const changes = trash.map((entry) => ({ expect: [unchanged(entry)], delete: [entry.key] }));
  return (await commitEach(kv, changes, options)).length;
}

/**
 * Removes entries of blocks whose copies were deleted, and their entries in the repair queue. A block that was
 * protected meanwhile keeps its repair entry, since that entry belongs to the write that protected the block. Lost
 * commits can hide such a protection, so `confirmCatalog` is called after the repair entries have been read.
 */
export async function forgetBlocks(
  kv: Kv,
  trash: readonly TrashEntry[],
  { confirmCatalog, ...options }: CallOptions & { readonly confirmCatalog?: ConfirmCatalog | undefined } = {},
): Promise<number> {
  const repairs = await Promise.all(trash.map(({ block }) => readRecord(kv, repairCodec, repairKey(block), options)));
  if (repairs.some((repair) => repair !== undefined)) await confirmCatalog?.(options);
  const changes = trash.map((entry, at) => {
    const records = [entry, repairs[at]].filter((record) => record !== undefined);
    return { expect: records.map(unchanged), delete: records.map(({ key }) => key) };
  });
  return (await commitEach(kv, changes, options)).length;
}
