/**
 * Decides where the blocks of one upload end, and reserves their memory, one block at a time.
 *
 * A slow client would hold a whole block's memory for minutes. If other requests are waiting for memory, a slow upload
 * therefore returns the memory that it has not filled, and stores the rest of the current block as several short
 * blocks. The next block starts at its usual offset, so deduplication works again from that point on.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { acquireMemory, type BodyPermit } from '../../../base/async/transfer-permits.ts';
import { blockPageOffset } from '../../../base/memory/aligned-memory.ts';
import { type BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { blockEnd, type Sections } from '../../../contracts/checkpoints/safetensors/boundaries.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import type { ObjectContext } from '../context.ts';
import { minSharedBytes, spaceBytes } from '../fill/block-space.ts';
import type { Filled, Filler, FillListener } from '../fill/contract.ts';
import { shortBlockBytes } from '../fill/slow-uploads.ts';

/** The memory of one block, with its share of the budget. */
export class ReservedBlock {
  readonly permit: BodyPermit;
  /** Undefined for a small block. */
  readonly memory: Uint8Array | undefined;
  readonly #pool: BlockMemory;

  constructor(pool: BlockMemory, permit: BodyPermit, bytes: number) {
    this.#pool = pool;
    this.permit = permit;
    if (bytes >= minSharedBytes) this.memory = pool.take(bytes, { leadBytes: blockPageOffset, isShared: true });
  }

  shrinkTo(bytes: number): void {
    if (this.memory !== undefined) this.#pool.shrink(this.memory, bytes);
    this.permit.shrinkTo(bytes);
  }

  release(): void {
    if (this.memory !== undefined) give(this.memory);
    this.permit.release();
  }
}

type BodySizes = CallOptions & {
  readonly classId: ClassId;
  /** The usual size of a block. */
  readonly blockBytes: number;
  /** All blocks together have at most this size. */
  readonly maxStoredBytes: number;
  /** The sections of a safetensors file that began before this body, as offsets from the beginning of the body. */
  readonly sections?: Sections | undefined;
};

export class BlockReservations {
  readonly #context: ObjectContext;
  readonly #filler: Filler;
  readonly #options: BodySizes;
  /** The offset of the next block in the body. */
  #offset = 0;
  /** Blocks are short up to this offset, because the client was slow. It stays 0 if no block was shortened. */
  #slowUntil = 0;
  #sections: Sections;

  constructor(context: ObjectContext, filler: Filler, options: BodySizes) {
    this.#context = context;
    this.#filler = filler;
    this.#options = options;
    this.#sections = options.sections ?? [];
  }

  /** Reserves the next block and has it filled. The caller must release it. Only the first call can be `busy`. */
  async fillNext(): Promise<{ readonly reserved: ReservedBlock; readonly filled: Filled }> {
    const { classId, blockBytes, maxStoredBytes, signal } = this.#options;
    const offset = this.#offset;
    const boundary = blockEnd(this.#sections, blockBytes, offset);
    const end = Math.min(boundary, maxStoredBytes, offset < this.#slowUntil ? offset + shortBlockBytes : Infinity);
    const maxBytes = Math.max(1, end - offset);
    const bytes = spaceBytes(classId, maxBytes);
    const permit = await acquireMemory(this.#context, bytes, { waitsFor: 'client', isFirst: offset === 0, signal });
    let reserved: ReservedBlock | undefined;
    try {
      reserved = new ReservedBlock(this.#context.blockMemory, permit, bytes);
      const filled = await this.#filler.fill({ maxBytes, memory: reserved.memory }, this.#listen(reserved, boundary));
      const filledBytes = filled.block?.bytes ?? 0;
      // A slow volume can hold the memory for long, and its backlog counts only the size of the block.
      if (filledBytes > 0 && filledBytes < maxBytes / 2) reserved.shrinkTo(spaceBytes(classId, filledBytes));
      this.#offset += filledBytes;
      this.#follow(filled.sections);
      return { reserved, filled };
    } catch (error) {
      (reserved ?? permit).release();
      throw error;
    }
  }

  #listen(reserved: ReservedBlock, boundary: number): FillListener {
    return {
      onSlow: () => {
        if (this.#context.memory.waiting > 0) this.#filler.shorten();
      },
      onShortened: (bytes) => {
        this.#slowUntil = boundary;
        reserved.shrinkTo(spaceBytes(this.#options.classId, bytes));
      },
    };
  }

  #follow(sections: Filled['sections']): void {
    if (sections === undefined) return;
    this.#sections = sections;
    this.#slowUntil = Math.min(this.#slowUntil, this.#offset);
  }
}
