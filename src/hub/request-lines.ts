/** Reads long bodies line by line, within the sender's fair share of memory. */
import { MemoryBudget } from '../base/async/memory-budget.ts';
import type { Clock } from '../base/clock.ts';
import { MiB } from '../base/units.ts';
import type { BodySource } from '../object/store.ts';
import { hubError } from './errors.ts';
import type { HubCall } from './route.ts';

/** Long bodies have their own memory, because they would keep the documents of S3 requests waiting. */
export function newStreamBudget(clock: Clock, maxWaitMs: number): MemoryBudget {
  const shares = { capacityBytes: 128 * MiB, smallBytes: MiB / 4, reservedForSmallBytes: 16 * MiB };
  return new MemoryBudget({ ...shares, reservedForLargeBytes: 0, clock, maxWaitMs });
}

/** Returns the size of the body, or `maxBytes` if it is larger or unknown. */
export function bodyBytes({ headers }: Pick<HubCall, 'headers'>, maxBytes: number): number {
  return Math.min(maxBytes, Number(headers.get('content-length') ?? (headers.has('transfer-encoding') ? maxBytes : 0)));
}

/** Yields the lines of a body that are not blank. The last line need not end with a line feed. */
export async function* readLines(source: BodySource, maxLineBytes: number): AsyncGenerator<string> {
  let pieces: Buffer[] = [];
  let lineBytes = 0;
  for await (const buffer of source) {
    const bytes = Buffer.from(buffer.bytes);
    buffer.release();
    for (let from = 0; from < bytes.byteLength; ) {
      const end = bytes.indexOf('\n', from) + 1 || bytes.byteLength;
      pieces.push(bytes.subarray(from, end));
      lineBytes += end - from;
      from = end;
      if (lineBytes > maxLineBytes)
        throw hubError('TooLarge', `A line of the body exceeds ${maxLineBytes} bytes; upload large files with Git LFS`);
      if (bytes[end - 1] !== 0x0a) continue;
      const line = Buffer.concat(pieces).toString().trim();
      [pieces, lineBytes] = [[], 0];
      if (line !== '') yield line;
    }
  }
  const last = Buffer.concat(pieces).toString().trim();
  if (last !== '') yield last;
}
