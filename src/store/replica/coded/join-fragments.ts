/**
 * Reads the bytes that `InFragments` describes, and decodes the missing ones. It runs in any thread.
 *
 * Decoded chunks are checked against the checksums of the original bytes. Damage in any source makes that check fail,
 * so the sources in files need none of their own. After a fault, the caller reads the range again into memory, which
 * finds the fragment that is to blame.
 *
 * One pass over the sources decodes all missing parts. Those that are not due yet are kept, as far as the thread has
 * room.
 */
import type { PooledBuffer } from '../../../base/byte-source.ts';
import { alignUp, copyInto } from '../../../base/bytes.ts';
import { type Computation, computeAtOnce } from '../../../base/computation.ts';
import { CopysetError } from '../../../base/errors.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { perThread } from '../../../base/per-thread.ts';
import {
  type Fault,
  type InFragments,
  type MissingPart,
  readResident,
  readVerified,
  type Stored,
} from '../../../base/piece.ts';
import { takeScratch } from '../../../base/scratch.ts';
import { chunkBytes, chunksMatch, tableBytesOf } from '../../volume/stored-form.ts';
import { computeFragments } from './kernel.ts';

const stepBytes = 4 * chunkBytes;

/** No scratch buffer is in use across a pause, so all reads of a thread share them. */
const scratches = new Map<number | 'result', Uint8Array>();
const scratchFor = (use: number | 'result') => getOrCreate(scratches, use, () => new Uint8Array(stepBytes));

/** All reads of a thread together keep at most this many steps that they have decoded ahead, which is 16 MiB. */
const maxStepsAhead = 64;
const stepsAhead = perThread(() => ({ count: 0 }));

/** Unverified bytes of a missing part, which begin at `from`. */
type Ahead = PooledBuffer & { readonly from: number };

/** Reads one range in ascending order. */
export class FragmentReader implements Disposable {
  readonly #fragments: InFragments;
  readonly #ahead = new Map<MissingPart, Ahead[]>();

  constructor(fragments: InFragments) {
    this.#fragments = fragments;
  }

  /** Works like `readVerified`. The result ends at the latest where its fragment ends. */
  read(from: number, into: Uint8Array): Uint8Array | Fault {
    let skipped = from;
    for (const part of this.#fragments.parts) {
      const start = part.from + skipped;
      if (start < part.to) {
        const read = 'stored' in part ? readVerified(part.stored, start, into) : this.#readMissing(part, start, into);
        return typeof read === 'string' ? read : read.subarray(0, part.to - start);
      }
      skipped = start - part.to;
    }
    throw new CopysetError('bug', 'a read begins after the end of its fragments');
  }

  [Symbol.dispose](): void {
    for (const steps of this.#ahead.values()) for (const step of steps.splice(0)) releaseStep(step);
  }

  #readMissing(part: MissingPart, start: number, into: Uint8Array): Uint8Array | Fault {
    const from = start - (start % chunkBytes);
    const room = into.subarray(0, Math.min(stepBytes, endOf(part) - from));
    const decoded = this.#takeAhead(part, from, room) ?? this.#decode(part, from, room);
    if (decoded === undefined) return 'cold';
    const table = part.table.subarray(tableBytesOf(from), tableBytesOf(from + decoded.byteLength));
    return chunksMatch(decoded, table) ? decoded.subarray(start - from) : 'damaged';
  }

  #takeAhead(part: MissingPart, from: number, room: Uint8Array): Uint8Array | undefined {
    const steps = this.#ahead.get(part) ?? [];
    while (steps[0] !== undefined && steps[0].from + steps[0].bytes.byteLength <= from)
      releaseStep(steps.shift() as Ahead);
    if (steps[0] === undefined || steps[0].from > from) return undefined;
    const bytes = steps[0].bytes.subarray(from - steps[0].from).subarray(0, room.byteLength);
    copyInto(room, bytes);
    return room.subarray(0, bytes.byteLength);
  }

  /** Fills `room`, or returns undefined if a source has left the page cache. */
  #decode(part: MissingPart, from: number, room: Uint8Array): Uint8Array | undefined {
    const { parts, sources } = this.#fragments;
    const to = from + room.byteLength;
    const known = new Map<number, Uint8Array[]>();
    for (const [index, source] of sources) {
      const bytes = readSource(source, { from, to }, known.size);
      if (bytes === undefined) return undefined;
      known.set(index, [bytes]);
    }
    const outputs = new Map([[part.index, room]]);
    for (const later of parts.slice(parts.indexOf(part) + 1)) {
      if ('stored' in later || endOf(later) <= from || stepsAhead().count === maxStepsAhead) continue;
      const steps = getOrCreate(this.#ahead, later, () => []);
      // The steps of a part must ascend, and an earlier part may have decoded some of them.
      if ((steps.at(-1)?.from ?? -1) >= from) continue;
      const step = { ...takeScratch(Math.min(to, endOf(later)) - from), from };
      stepsAhead().count += 1;
      steps.push(step);
      outputs.set(later.index, step.bytes);
    }
    computeAtOnce(computeFragments(known, outputs));
    return room;
  }
}

function releaseStep(step: Ahead): void {
  stepsAhead().count -= 1;
  step.release();
}

/** Returns the end of the last chunk that the part needs. */
function endOf({ to, of }: MissingPart): number {
  return Math.min(alignUp(to, chunkBytes), of);
}

/** Fills `into`, which has the length of the range. The caller must run it to its end, or call its `return`. */
export function* joinFragments(fragments: InFragments, into: Uint8Array): Computation<Fault | undefined> {
  using reader = new FragmentReader(fragments);
  for (let at = 0; at < into.byteLength; ) {
    const read = reader.read(at, scratchFor('result'));
    if (typeof read === 'string') return read;
    copyInto(into, read, at);
    at += read.byteLength;
    yield;
  }
  return undefined;
}

/** Returns as much of the range as the source has, or undefined if that has left the page cache. */
function readSource(source: Stored, { from, to }: { readonly from: number; readonly to: number }, scratch: number) {
  if ('bytes' in source) return source.bytes.subarray(from, to);
  const into = scratchFor(scratch).subarray(0, Math.max(0, Math.min(to, source.span.bytes) - from));
  return into.byteLength === 0 || readResident(source.span, from, into) ? into : undefined;
}
