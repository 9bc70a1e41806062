/**
 * Computes the MD5s of the large bodies of a thread together. That takes a half to a third of the time, and no
 * maintained package does it. A body's bytes stay in memory for a while anyway, so they wait there. The body that must
 * give its memory back hashes them, and takes the waiting bytes of others along. See docs/design/data-path.md.
 */
import { assert, present } from '../assert.ts';
import type { Computation } from '../async/computation.ts';
import { copyInto, copyOf, hex } from '../bytes.ts';
import { perThread } from '../collections/per-thread.ts';
import { BodyHasher } from './hash.ts';
import { inputAt, maxLanes, md5Kernel, scalarLanes, stateAt, tileBytes } from './md5-kernel.ts';

/** MD5 takes its input in units of this size. */
const unitBytes = 64;
/** With fewer bodies, the empty lanes of the vectors would cost more than the vectors gain. */
const minVectorLanes = 6;
/**
 * OpenSSL's state cannot move to the kernel, so a body that has chosen it can never join others. It therefore does so
 * only after this many visits in a row have found the thread empty.
 */
const loneVisits = 8;

/** A body is present from an `update` until the next `release`, which is one *visit*. */
const threadState = perThread(() => ({ present: new Set<LaneMd5>(), loneInRow: loneVisits }));

export class LaneMd5 {
  readonly #thread = threadState();
  /** Set if the first bytes have found no company. */
  #library: BodyHasher | undefined;
  readonly #state = Uint32Array.of(0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476);
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #totalBytes = 0;
  #isCatchingUp = false;
  #hasLostBytes = false;

  /** The bytes must stay unchanged until `release`, because any body of the thread may read them until then. */
  update(bytes: Uint8Array): void {
    const thread = this.#thread;
    if (!thread.present.has(this)) thread.loneInRow = thread.present.size === 0 ? thread.loneInRow + 1 : 0;
    thread.present.add(this);
    if (this.#totalBytes === 0 && (thread.loneInRow >= loneVisits || md5Kernel() === undefined))
      this.#library = new BodyHasher('md5');
    this.#totalBytes += bytes.byteLength;
    if (this.#library !== undefined) {
      this.#library.update(bytes);
      return;
    }
    const backlogBytes = this.#waitingBytes;
    this.#enqueue(bytes);
    // A body that is alone gains nothing by waiting, and would make its client wait at the end.
    while (thread.present.size === 1 && this.#waitingBytes >= backlogBytes + tileBytes) this.#advance([]);
  }

  /** Hashes the waiting bytes. Run it to its end before `release`, unless the body has failed. */
  *catchUp(): Computation<void> {
    this.#isCatchingUp = true;
    while (this.#waitingBytes >= unitBytes) {
      this.#advance(this.#company());
      yield;
    }
  }

  /** Afterwards, nothing reads the bytes that `update` has got so far. */
  release(): void {
    this.#thread.present.delete(this);
    this.#isCatchingUp = false;
    this.#hasLostBytes ||= this.#waitingBytes >= unitBytes;
    this.#waiting = this.#hasLostBytes ? [] : this.#waiting.map(copyOf);
  }

  /** The digest in hex. Call it once, after `release`. */
  finish(): string {
    assert(!this.#hasLostBytes && !this.#thread.present.has(this), 'an MD5 ends after it has hashed all its bytes');
    if (this.#library !== undefined || this.#totalBytes === 0) return (this.#library ?? new BodyHasher('md5')).finish();
    // RFC 1321, sections 3.1 and 3.2, describes the padding.
    const padding = Buffer.alloc((this.#waitingBytes < unitBytes - 8 ? 1 : 2) * unitBytes - this.#waitingBytes);
    padding[0] = 0x80;
    padding.writeBigUInt64LE(BigInt(this.#totalBytes) * 8n, padding.byteLength - 8);
    this.#enqueue(padding);
    this.#advance([]);
    const digest = Buffer.alloc(16);
    for (const [word, value] of this.#state.entries()) digest.writeUInt32LE(value, word * 4);
    return hex(digest);
  }

  #enqueue(bytes: Uint8Array): void {
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.byteLength;
  }

  /** Prefers the bodies that would soon have to hash their bytes themselves. */
  #company(): LaneMd5[] {
    const ready: LaneMd5[] = [];
    for (const body of this.#thread.present) if (body !== this && body.#waitingBytes >= tileBytes) ready.push(body);
    ready.sort((a, b) => Number(b.#isCatchingUp) - Number(a.#isCatchingUp) || b.#waitingBytes - a.#waitingBytes);
    return ready.slice(0, (ready.length + 1 < minVectorLanes ? scalarLanes : maxLanes) - 1);
  }

  /** Hashes up to a tile of this body, and as much of each of the others. */
  #advance(others: readonly LaneMd5[]): void {
    const { memory, run } = present(md5Kernel(), 'the kernel of MD5');
    const bytes = Math.min(tileBytes, this.#waitingBytes - (this.#waitingBytes % unitBytes));
    const bodies = [this, ...others];
    for (const [lane, body] of bodies.entries()) {
      body.#dequeue(memory, inputAt(lane), bytes);
      for (let word = 0; word < 4; word++) memory.writeUInt32LE(body.#state[word] as number, stateAt(lane, word));
    }
    run(bodies.length, bytes);
    for (const [lane, body] of bodies.entries())
      for (let word = 0; word < 4; word++) body.#state[word] = memory.readUInt32LE(stateAt(lane, word));
  }

  #dequeue(memory: Buffer, at: number, bytes: number): void {
    this.#waitingBytes -= bytes;
    for (let done = 0; done < bytes;) {
      const first = present(this.#waiting[0], 'the waiting bytes');
      const piece = first.subarray(0, bytes - done);
      copyInto(memory, piece, at + done);
      done += piece.byteLength;
      if (piece.byteLength === first.byteLength) this.#waiting.shift();
      else this.#waiting[0] = first.subarray(piece.byteLength);
    }
  }
}
