/**
 * The sender's side of differences. Two steps of a model are almost equal, but have no block in common. So a block can
 * cross a link as its difference from bytes that the receiver already has:
 *
 * 1. The receiver names a base when it requests the block, unless the link is fast.
 * 2. The sender checks that the receiver may read the base (blocks/serve-blocks.ts).
 * 3. It encodes one unit after the other. A unit goes plain if it does not shrink, or if the base cannot be read.
 * 4. The receiver rebuilds the block and checks its hash. After a failure, it asks again without a base
 *    (blocks/download.ts).
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { concatBytes } from '../../../../base/bytes.ts';
import { type Clock, deadline } from '../../../../base/clock.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { giveAtEnd } from '../../../../base/memory/block-memory.ts';
import { TeamSemaphore } from '../../../../base/teams/team-semaphore.ts';
import type { ByteRange } from '../../../../contracts/storage/byte-range.ts';
import type { BaseRange } from '../../protocol/messages.ts';
import { type DifferenceMode, sizeField } from '../answer.ts';
import { type Base, readBase } from './base.ts';
import { coresForCompression, encodeUnit } from './codec.ts';

/** Turns the bytes of one unit of a block into what is sent for it. The result has its own memory. */
export type UnitEncoder = (content: Uint8Array, unit: ByteRange) => Promise<Uint8Array>;

/** zstd runs in the thread pool, which the disks need too. */
const maxUnitsAtOnce = 4;
/** A base on a disk that hangs is given up long before the receiver would give up the call. */
const baseTimeoutMs = 10_000;

/** A process has one sender for all its sites and edges. */
export class DifferenceSender {
  /** With `off`, neither this process nor its edges search for bases, because a search also reveals similar files. */
  readonly mode: DifferenceMode;
  readonly #clock: Clock;
  /** The queue needs no limit of its own, because the answers that can wait in it are limited. */
  readonly #encoders = new TeamSemaphore('differences', {
    capacity: maxUnitsAtOnce,
    capacityOfTeam: Math.min(maxUnitsAtOnce - 1, coresForCompression),
    maxWaitersOfTeam: Infinity,
  });

  constructor(mode: DifferenceMode, clock: Clock) {
    this.mode = mode;
    this.#clock = clock;
  }

  /** Returns the encoder for one block. The base must be valid, and the peer must be allowed to read it. */
  encoderFor<Range extends BaseRange>(base: Base<Range>, options: CallOptions): UnitEncoder {
    const steps = new Steps(this.#clock);
    const encodeWithPermit = async (content: Uint8Array, similar: Uint8Array) => {
      using _ = await this.#encoders.acquire(1, options);
      if (steps.isPauseDue()) await steps.pause(options);
      return await encodeUnit(content, similar);
    };
    let hasBase = true;
    return async (content, unit) => {
      if (steps.isPauseDue()) await steps.pause(options);
      const similar = hasBase ? await this.#readInTime(base, unit, options) : undefined;
      using _ = giveAtEnd(similar === undefined ? [] : [similar]);
      hasBase = similar !== undefined;
      const frame = similar && (await encodeWithPermit(content, similar));
      if (steps.isPauseDue()) await steps.pause(options);
      return concatBytes(sizeField(frame?.byteLength ?? 0), frame ?? content);
    };
  }

  async #readInTime<Range extends BaseRange>(base: Base<Range>, unit: ByteRange, { signal }: CallOptions) {
    using reading = deadline(this.#clock, baseTimeoutMs, 'reading a base', { signal });
    try {
      return await readBase(base, unit, { signal: reading.signal });
    } catch (error) {
      throwIfBug(error);
      return undefined;
    }
  }
}
