/** A block that is being filled. Its memory may have another tenant's bytes, so nothing reads beyond `filledBytes`. */
import { copyInto } from '../../../base/bytes.ts';
import { startBlake3 } from '../../../base/hash/blake3.ts';
import type { Hasher } from '../../../base/hash/hasher.ts';
import { nameBlock, nameOfDigest } from '../../../contracts/storage/block-name.ts';
import { checksumTable, chunkBytes, tableBytesOf } from '../../volume/stored-form.ts';
import type { BlockSpace, FilledBlock } from './contract.ts';

/** All hashes run over this many bytes in turn, which then are still in the processor's cache. */
export const sliceBytes = 4 * chunkBytes;

export class OpenBlock {
  /** The block ends here at the latest. This can be lowered, but not below `filledBytes`. */
  maxBytes: number;
  filledBytes = 0;
  readonly #memory: Uint8Array;
  readonly #ownsMemory: boolean;
  /** A block of less than a slice needs neither of these. */
  #slices: { readonly hasher: Hasher; readonly table: Uint8Array } | undefined;
  #hashedBytes = 0;

  constructor({ maxBytes, memory }: BlockSpace) {
    this.#ownsMemory = memory === undefined;
    this.#memory = memory ?? Buffer.allocUnsafe(maxBytes);
    this.maxBytes = maxBytes;
  }

  get freeBytes(): number {
    return this.maxBytes - this.filledBytes;
  }

  get unhashedBytes(): number {
    return this.filledBytes - this.#hashedBytes;
  }

  append(bytes: Uint8Array): void {
    copyInto(this.#memory, bytes, this.filledBytes);
    this.filledBytes += bytes.byteLength;
  }

  /** Removes the last bytes, which must not be hashed yet. They stay valid until the next `append`. */
  takeBack(bytes: number): Uint8Array {
    this.filledBytes -= bytes;
    return this.#memory.subarray(this.filledBytes, this.filledBytes + bytes);
  }

  /** Returns the bytes that are hashed next. */
  nextSlice(): Uint8Array {
    return this.#memory.subarray(this.#hashedBytes, Math.min(this.#hashedBytes + sliceBytes, this.filledBytes));
  }

  hashSlice(): void {
    const slice = this.nextSlice();
    this.#slices ??= { hasher: startBlake3(), table: new Uint8Array(tableBytesOf(this.maxBytes)) };
    this.#slices.hasher.update(slice);
    this.#slices.table.set(checksumTable([slice]), tableBytesOf(this.#hashedBytes));
    this.#hashedBytes += slice.byteLength;
  }

  /** Hashes the rest. */
  finish(): FilledBlock {
    const bytes = this.filledBytes;
    const filled = this.#memory.subarray(0, bytes);
    const payload = this.#ownsMemory ? filled : undefined;
    if (this.#slices === undefined)
      return { bytes, name: nameBlock([filled]), table: checksumTable([filled]), payload };
    while (this.unhashedBytes > 0) this.hashSlice();
    const name = nameOfDigest(this.#slices.hasher.digest());
    return { bytes, name, table: this.#slices.table.subarray(0, tableBytesOf(bytes)), payload };
  }
}
