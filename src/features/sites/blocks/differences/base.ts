/** The base of a block: similar bytes that the sender and the receiver both have, as ranges of other blocks. */
import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import { copyInto } from '../../../../base/bytes.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { give } from '../../../../base/memory/block-memory.ts';
import type { ByteRange } from '../../../../contracts/storage/byte-range.ts';
import { type BaseRange, maxBaseRanges } from '../../protocol/messages.ts';

export type Base<Range extends BaseRange = BaseRange> = {
  /** The ranges are joined in this order, and end where the block ends. Missing bytes at the front count as zeros. */
  readonly ranges: readonly Range[];
  /** Reads at most 1 MiB of one of the ranges. If the bytes are gone, it rejects or resolves with undefined. */
  read(range: Range, options: CallOptions): Promise<Uint8Array | undefined>;
};

/** Whether the protocol allows these ranges as the base of a block. A block of unknown size cannot have a base. */
export function isValidBase(ranges: readonly BaseRange[], blockBytes: number | undefined): boolean {
  if (blockBytes === undefined || ranges.length === 0 || ranges.length > maxBaseRanges) return false;
  return ranges.every(({ from, to, bytes }) => from < to && to <= bytes) && lengthOf(ranges) <= blockBytes;
}

/**
 * Returns the bytes of a valid base that correspond to `unit` of the block, or undefined if they cannot be read. If the
 * base reads into block memory, the caller must give the result back.
 */
export async function readBase<Range extends BaseRange>(
  base: Base<Range>,
  unit: ByteRange,
  options: CallOptions,
): Promise<Uint8Array | undefined> {
  let joined: Uint8Array | undefined;
  const bytes = unit.to - unit.from;
  let at = unit.of - lengthOf(base.ranges);
  for (const range of base.ranges) {
    const shift = range.from - at;
    const from = Math.max(range.from, unit.from + shift);
    const to = Math.min(range.to, unit.to + shift);
    at += range.to - range.from;
    if (from >= to) continue;
    const part = await base.read({ ...range, from, to }, options).catch(throwIfBug);
    if (!(part instanceof Uint8Array) || part.byteLength !== to - from || options.signal?.aborted) {
      if (part instanceof Uint8Array) give(part);
      throwIfAborted(options.signal);
      return undefined;
    }
    if (part.byteLength === bytes) return part;
    joined ??= new Uint8Array(bytes);
    copyInto(joined, part, from - shift - unit.from);
    give(part);
  }
  return joined ?? new Uint8Array(bytes);
}

function lengthOf(ranges: readonly BaseRange[]): number {
  return ranges.reduce((sum, { from, to }) => sum + to - from, 0);
}
