/**
 * Reads the bytes that `InFragments` describes, and decodes the missing ones. It runs in any thread.
 *
 * Decoded chunks are checked against the checksums of the original bytes. Damage in any source makes that check fail,
 * so the sources in files need none of their own. After a fault, the caller reads the range again into memory, which
 * finds the fragment that is to blame.
 */

import { type Computation, computeAtOnce } from '../../../base/async/computation.ts';
import { alignUp, copyInto } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { chunkBytes, chunksMatch, tableBytesOf } from '../../volume/stored-form.ts';
import { type Fault, type InFragments, type MissingPart, readResident, readVerified, type Stored } from '../piece.ts';
import { computeFragments } from './kernel.ts';

const stepBytes = 4 * chunkBytes;

/** No scratch buffer is in use across a pause, so all reads of a thread share them. */
const scratches = new Map<number | 'result', Uint8Array>();
const scratchFor = (use: number | 'result') => scratches.getOrInsertComputed(use, () => new Uint8Array(stepBytes));

/** Works like `readVerified`. The result ends at the latest where its fragment ends. */
export function readFragments({ parts, sources }: InFragments, from: number, into: Uint8Array): Uint8Array | Fault {
  let skipped = from;
  for (const part of parts) {
    const start = part.from + skipped;
    if (start < part.to) {
      const read = 'stored' in part ? readVerified(part.stored, start, into) : decode(sources, part, start, into);
      return typeof read === 'string' ? read : read.subarray(0, part.to - start);
    }
    skipped = start - part.to;
  }
  throw new CopysetError('bug', 'a read begins after the end of its fragments');
}

/** Fills `into`, which has the length of the range. */
export function* joinFragments(fragments: InFragments, into: Uint8Array): Computation<Fault | undefined> {
  for (let at = 0; at < into.byteLength;) {
    const read = readFragments(fragments, at, scratchFor('result'));
    if (typeof read === 'string') return read;
    copyInto(into, read, at);
    at += read.byteLength;
    yield;
  }
  return undefined;
}

function decode(
  sources: InFragments['sources'],
  part: MissingPart,
  start: number,
  into: Uint8Array,
): Uint8Array | Fault {
  const from = start - (start % chunkBytes);
  const to = Math.min(from + into.byteLength, from + stepBytes, alignUp(part.to, chunkBytes), part.of);
  const known = new Map<number, Uint8Array[]>();
  for (const [index, source] of sources) {
    const bytes = readSource(source, { from, to }, known.size);
    if (bytes === undefined) return 'cold';
    known.set(index, [bytes]);
  }
  const decoded = into.subarray(0, to - from);
  computeAtOnce(computeFragments(known, new Map([[part.index, decoded]])));
  if (!chunksMatch(decoded, part.table.subarray(tableBytesOf(from), tableBytesOf(to)))) return 'damaged';
  return decoded.subarray(start - from);
}

/** Returns as much of the range as the source has, or undefined if that has left the page cache. */
function readSource(source: Stored, { from, to }: { readonly from: number; readonly to: number }, scratch: number) {
  if ('bytes' in source) return source.bytes.subarray(from, to);
  const into = scratchFor(scratch).subarray(0, Math.max(0, Math.min(to, source.span.bytes) - from));
  return into.byteLength === 0 || readResident(source.span, from, into) ? into : undefined;
}
