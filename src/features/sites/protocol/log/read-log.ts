/** Reads a bucket log from the position that a replica presents. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { hex } from '../../../../base/bytes.ts';
import { MiB } from '../../../../base/units.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  allLogHeads,
  batchHeaderDecoder,
  type LogBatch,
  type LogHead,
  logBatchCodec,
  logBatchKey,
  logHeadCodec,
  logHeadKey,
} from '../../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../../store/catalog/records/bucket-sites.ts';
import { readRecord, type Stored, scanRecords } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';

/**
 * - `valid`: the log has everything after the position.
 * - `trimmed`: the log no longer reaches back that far.
 * - `foreign`: the log never had this position, so this site has been restored from an older copy.
 */
type Verdict = 'valid' | 'trimmed' | 'foreign';

export type BucketLog = { readonly kv: Kv; readonly bucket: BucketId; readonly head: LogHead };

const batchesPerRead = 16;
const maxReadsPerAnswer = 16;
const maxBytesPerAnswer = MiB;

export async function judgePosition(log: BucketLog, position: LogPosition, options: CallOptions): Promise<Verdict> {
  const { start, end } = log.head;
  if (position.sequence < start.sequence) return 'trimmed';
  if (position.sequence > end.sequence) return 'foreign';
  const known =
    [start, end].find(({ sequence }) => sequence === position.sequence) ??
    (await readBatchHeader(log, position.sequence, options))?.end ??
    // The log may have been trimmed up to this very position since its head was read.
    (await readRecord(log.kv, logHeadCodec, logHeadKey(log.bucket), options))?.record.start;
  if (known?.sequence !== position.sequence) return 'trimmed';
  return known.nonce === position.nonce ? 'valid' : 'foreign';
}

/** Resolves with undefined if the batch has been trimmed or does not exist yet. */
export async function readBatchHeader({ kv, bucket }: BucketLog, sequence: number, options: CallOptions) {
  return (await readRecord(kv, batchHeaderDecoder, logBatchKey(bucket, sequence), options))?.record;
}

/** Returns the next batches after a valid position, without gaps, or undefined if they have been trimmed meanwhile. */
export async function readBatches(
  { kv, bucket, head }: BucketLog,
  after: LogPosition,
  options: CallOptions,
): Promise<LogBatch[] | undefined> {
  const batches: LogBatch[] = [];
  const next = () => after.sequence + batches.length + 1;
  const to = logBatchKey(bucket, head.end.sequence + 1);
  let bytes = 0;
  for (let reads = 0; reads < maxReadsPerAnswer && next() <= head.end.sequence; reads++) {
    const { entries } = await kv.range({ from: logBatchKey(bucket, next()), to, limit: batchesPerRead }, options);
    if (entries.length === 0) return undefined;
    for (const { value } of entries) {
      const batch = logBatchCodec.decode(value);
      if (batch.end.sequence !== next()) return undefined;
      batches.push(batch);
      bytes += value.byteLength;
      if (bytes >= maxBytesPerAnswer) return batches;
    }
  }
  return batches;
}

export async function readAllHeads(kv: Kv, options: CallOptions): Promise<Map<BucketId, Stored<LogHead>>> {
  const heads = new Map<BucketId, Stored<LogHead>>();
  for await (const head of scanRecords(kv, logHeadCodec, allLogHeads, options))
    heads.set(hex(head.key.subarray(1)) as BucketId, head);
  return heads;
}
