/** Reads long bodies line by line. */

import { Steps } from '../../base/async/steps.ts';
import { asBuffer, copyOf } from '../../base/bytes.ts';
import { maxFiles } from '../../contracts/hub/documents.ts';
import type { BodySource } from '../../store/object/store.ts';
import { hubError } from './errors.ts';
import type { HubCall } from './route.ts';

/** The caller limits the other lines. */
const maxBlankLines = 2 * maxFiles;

/** Returns the size of the body, or `maxBytes` if it is larger or unknown. */
export function bodyBytes({ headers }: Pick<HubCall, 'headers'>, maxBytes: number): number {
  return Math.min(maxBytes, Number(headers.get('content-length') ?? (headers.has('transfer-encoding') ? maxBytes : 0)));
}

/** Yields the lines of a body that are not blank. The last line need not end with a line feed. */
export async function* readLines(source: BodySource, maxLineBytes: number): AsyncGenerator<string> {
  const steps = new Steps();
  let pieces: Buffer[] = [];
  let [lineBytes, blankLines] = [0, 0];
  for await (const buffer of source) {
    const bytes = asBuffer(copyOf(buffer.bytes));
    buffer.release();
    for (let from = 0; from < bytes.byteLength;) {
      if (steps.isPauseDue()) await steps.pause();
      const end = bytes.indexOf('\n', from) + 1 || bytes.byteLength;
      pieces.push(bytes.subarray(from, end));
      lineBytes += end - from;
      from = end;
      if (lineBytes > maxLineBytes)
        throw hubError('TooLarge', `A line of the body exceeds ${maxLineBytes} bytes; upload large files with Git LFS`);
      if (bytes[end - 1] !== 0x0a) continue;
      const line = Buffer.concat(pieces).toString().trim();
      pieces = [];
      lineBytes = 0;
      if (line !== '') yield line;
      else if (++blankLines > maxBlankLines) throw hubError('BadRequest', 'The body has too many blank lines');
    }
  }
  const last = Buffer.concat(pieces).toString().trim();
  if (last !== '') yield last;
}
