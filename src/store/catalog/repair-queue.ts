/**
 * Adds, finds and removes the entries of the repair queue, which lists the blocks with missing copies. An entry stays
 * in the catalog until its block is repaired.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { successor } from '../../base/bytes.ts';
import {
  type BlockName,
  decodeBlockName,
  encodeBlockName,
  partitionCount,
  partitionOf,
} from '../../contracts/storage/block-name.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Kv, Put } from '../kv/kv.ts';
import {
  blockNameField,
  defineRecord,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  required,
  uint16Key,
  uintField,
} from './codec.ts';
import { asRead, readRecord, type Scanned, type Stored, scanRecords, transact, unchanged } from './stored.ts';

/** An entry of the repair queue: a block with fewer good copies than its class requires. */
const fields = {
  name: required(1, blockNameField),
  classId: required(2, uintField),
  /** The volumes that are known to lack a good copy. Repair checks the whole current copyset anyway. */
  volumes: required(3, listField(idField<VolumeId>())),
  sinceMs: required(4, uintField),
  /** How often the entry was written again. It changes the record, so that an earlier repair cannot end it. */
  repeats: optional(5, uintField),
};

export type RepairRecord = RecordOf<typeof fields>;
export const repairCodec = defineRecord('repair', 1, fields);

export function repairKey(block: { readonly name: BlockName; readonly classId: number }): Uint8Array {
  return keyOf('repair', encodeBlockName(block.name), uint16Key(block.classId));
}

/** The entries of a partition begin at this key, because a partition is the first bits of a block's name. */
export function firstRepairKey(partition: number): Uint8Array {
  if (partition === partitionCount) return allRepairs.to;
  return keyOf('repair', uint16Key(partition * (2 ** 16 / partitionCount)));
}

export function blockOfRepairKey(key: Uint8Array): { readonly name: BlockName; readonly classId: number } {
  return { name: decodeBlockName(key.subarray(1, 34)), classId: ((key[34] as number) << 8) | (key[35] as number) };
}

export const allRepairs = rangeOf('repair');

export function isRepairKey(key: Uint8Array): boolean {
  return key[0] === allRepairs.from[0];
}

export type RepairEntry = { readonly name: BlockName; readonly classId: number; readonly volumes: readonly VolumeId[] };

/**
 * Whether the entry is only about a coded block that could not be decoded. An aborted PUT leaves such blocks, so they
 * count in `status` only if the search for lost objects finds a reference. A writer or reader that queues the block
 * names volumes, and thereby ends this state.
 */
export function mayBeGarbage({ classId, volumes }: Omit<RepairEntry, 'name'>): boolean {
  return isCodedClass(classId) && volumes.length === 0;
}

/**
 * Adds entries in batches. They are valid even if no object ever refers to their blocks. If a block is in the queue
 * already, its entry keeps the volumes that it has and gets the new ones, too.
 */
export async function enqueueRepairs(
  kv: Kv,
  entries: readonly RepairEntry[],
  nowMs: number,
  options: CallOptions = {},
): Promise<void> {
  const byBlock = [...Map.groupBy(entries, ({ classId, name }) => `${classId} ${name}`).values()];
  const records = byBlock.map((same): RepairRecord => {
    const { name, classId } = same[0] as RepairEntry;
    return { name, classId, volumes: [...new Set(same.flatMap(({ volumes }) => volumes))], sinceMs: nowMs };
  });
  const perCommit = Math.floor(kv.limits.maxOpsPerCommit / 2);
  for (let at = 0; at < records.length; at += perCommit)
    await enqueueBatch(kv, records.slice(at, at + perCommit), options);
}

/** Like `enqueueRepairs`, for one entry. Returns false if its block was in the queue already. */
export function enqueueRepair(kv: Kv, entry: RepairEntry, nowMs: number, options: CallOptions = {}): Promise<boolean> {
  return enqueueBatch(kv, [{ ...entry, sinceMs: nowMs }], options);
}

/** Returns whether all the blocks are new to the queue. */
async function enqueueBatch(kv: Kv, records: readonly RepairRecord[], options: CallOptions): Promise<boolean> {
  let isFirst = true;
  const attempt = async () => {
    // Most blocks are not in the queue yet, so the first attempt saves the reads.
    const read = (record: RepairRecord) => readRecord(kv, repairCodec, repairKey(record), options);
    const stored = isFirst ? [] : await Promise.all(records.map(read));
    isFirst = false;
    const expect = records.map((record, at) => asRead(repairKey(record), stored[at]));
    const put = records.map((record, at) => putOf(merge(stored[at]?.record, record)));
    return { commit: { expect, put }, value: stored.every((each) => each === undefined) };
  };
  return await transact(kv, attempt, options);
}

function merge(earlier: RepairRecord | undefined, later: RepairRecord): RepairRecord {
  if (earlier === undefined) return later;
  const volumes = [...new Set([...earlier.volumes, ...later.volumes])];
  return { ...later, volumes, repeats: (earlier.repeats ?? 0) + 1 };
}

function putOf(record: RepairRecord): Put {
  return { key: repairKey(record), value: repairCodec.encode(record) };
}

export function scanRepairQueue(kv: Kv, options: CallOptions = {}): AsyncGenerator<Scanned<RepairRecord>> {
  return scanRecords(kv, repairCodec, allRepairs, options);
}

/** One read of this many entries finds the next partition that has any. */
const probeEntries = 32;

/**
 * Yields at least the entries of the partitions for which `isWanted` is true, in the order of the queue. It skips the
 * other partitions without reading more than a few of their entries.
 */
export async function* scanRepairsIn(
  kv: Kv,
  isWanted: (partition: number) => boolean,
  options: CallOptions = {},
): AsyncGenerator<Scanned<RepairRecord>> {
  for (let { from } = allRepairs; ;) {
    const { entries, more } = await kv.range({ from, to: allRepairs.to, limit: probeEntries }, options);
    for (const entry of entries) yield { ...entry, record: repairCodec.decode(entry.value) };
    const last = entries.at(-1);
    if (!more || last === undefined) return;
    const reached = partitionOf(blockOfRepairKey(last.key).name);
    let next = reached;
    while (next < partitionCount && isWanted(next)) next += 1;
    if (next > reached)
      yield* scanRecords(kv, repairCodec, { from: successor(last.key), to: firstRepairKey(next) }, options);
    while (next < partitionCount && !isWanted(next)) next += 1;
    if (next === partitionCount) return;
    from = firstRepairKey(next);
  }
}

export async function findRepair(
  kv: Kv,
  block: Pick<RepairEntry, 'name' | 'classId'>,
  options: CallOptions = {},
): Promise<RepairRecord | undefined> {
  return (await readRecord(kv, repairCodec, repairKey(block), options))?.record;
}

/**
 * Removes the entry of a repaired block. Returns false if the entry has changed; the caller must then check the block
 * again.
 */
export async function dequeueRepair(kv: Kv, entry: Stored<RepairRecord>, options: CallOptions = {}): Promise<boolean> {
  return (await kv.commit({ expect: [unchanged(entry)], delete: [entry.key] }, options)).committed;
}

/** Records which volumes still lack a good copy after a repair. Does nothing if the entry has changed. */
export async function updateRepair(
  kv: Kv,
  entry: Stored<RepairRecord>,
  volumes: readonly VolumeId[],
  options: CallOptions = {},
): Promise<void> {
  if (volumes.toSorted().join() === entry.record.volumes.toSorted().join()) return;
  const repeats = (entry.record.repeats ?? 0) + 1;
  await kv.commit({ expect: [unchanged(entry)], put: [putOf({ ...entry.record, volumes, repeats })] }, options);
}

/** Counts the entries, except those that may be garbage. */
export async function countQueuedRepairs(kv: Kv, options: CallOptions = {}): Promise<number> {
  let count = 0;
  for await (const { record } of scanRepairQueue(kv, options)) if (!mayBeGarbage(record)) count += 1;
  return count;
}
