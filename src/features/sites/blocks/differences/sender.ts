/**
 * The sender's side of differences. Two steps of a model are almost equal, but have no block in common. So a block can
 * cross a link as its difference from bytes that the receiver already has:
 *
 * 1. The receiver names a base when it requests the block.
 * 2. The sender checks that the receiver may read the base (blocks/serve-blocks.ts), and that the link is slow.
 * 3. It encodes one unit after the other. A unit goes plain if it does not shrink, or if the base cannot be read.
 * 4. The receiver rebuilds the block and checks its hash. After a failure, it asks again without a base
 *    (blocks/transfer.ts).
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { TeamSemaphore } from '../../../../base/async/team-semaphore.ts';
import { giveAtEnd } from '../../../../base/block-memory.ts';
import { BoundedMap } from '../../../../base/bounded-map.ts';
import type { ByteRange } from '../../../../base/byte-range.ts';
import { concatBytes } from '../../../../base/bytes.ts';
import { type Clock, deadline } from '../../../../base/clock.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { getOrCreate } from '../../../../base/memoize.ts';
import { MiB } from '../../../../base/units.ts';
import type { Peer } from '../../peers.ts';
import { type BaseRange, sizeField } from '../../protocol/messages.ts';
import { type Base, readBase } from './base.ts';
import { coresForCompression, encodeUnit } from './codec.ts';

/** The values of the option `differences`. */
export type DifferenceMode = 'auto' | 'always' | 'off';

/** Turns the bytes of one unit of a block into what is sent for it. The result has its own memory. */
export type UnitEncoder = (content: Uint8Array, unit: ByteRange) => Promise<Uint8Array>;

/** zstd runs in the thread pool, which the disks need too. */
const maxUnitsAtOnce = 4;
const maxPeers = 2_048;
/** A base on a disk that hangs is given up long before the receiver would give up the call. */
const baseTimeoutMs = 10_000;

/** A process has one sender for all its sites and edges. */
export class DifferenceSender {
  readonly #mode: DifferenceMode;
  readonly #clock: Clock;
  /** The queue needs no limit of its own, because the answers that can wait in it are limited. */
  readonly #encoders = new TeamSemaphore('differences', {
    capacity: maxUnitsAtOnce,
    capacityOfTeam: Math.min(maxUnitsAtOnce - 1, coresForCompression),
    maxWaitersOfTeam: Infinity,
  });
  readonly #speeds = new BoundedMap<string, LinkSpeed>(maxPeers);

  constructor(mode: DifferenceMode, clock: Clock) {
    this.#mode = mode;
    this.#clock = clock;
  }

  /** With `off`, neither this process nor its edges search for bases, because a search also reveals similar files. */
  get isOff(): boolean {
    return this.#mode === 'off';
  }

  /** Whether the peer should get differences now. `limit` is the bandwidth limit of its link, in bytes per second. */
  encodesFor(peer: Peer, limit = Number.POSITIVE_INFINITY): boolean {
    if (this.#mode !== 'auto') return this.#mode === 'always';
    return limit <= fastBytesPerSecond || !this.#speedOf(peer).isFast;
  }

  /** Passes the pieces of plain blocks on, and learns from them how fast the link is. */
  measure(peer: Peer, pieces: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    return this.#speedOf(peer).measure(pieces);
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

  #speedOf({ name, number }: Peer): LinkSpeed {
    return getOrCreate(this.#speeds, `${number} ${name}`, () => new LinkSpeed(this.#clock));
  }
}

/** A process encodes about this fast. */
const fastBytesPerSecond = 200e6;

const sampleBytes = 256 * MiB;
const sampleMs = (1000 * sampleBytes) / fastBytesPerSecond;
/** A shorter burst may fit into the buffers of the sockets, and would look fast on any link. */
const minBurstBytes = 8 * MiB;

/**
 * Judges whether plain blocks reach a peer so fast that encoding them would only slow them down. A *burst* lasts while
 * at least one plain block is being sent. The time between bursts does not count.
 */
class LinkSpeed {
  /** The result of the last sample. A link counts as slow until it has proven to be fast. */
  isFast = false;
  readonly #clock: Clock;
  #running = 0;
  #burst = { sinceMs: 0, bytes: 0 };
  #sample = { ms: 0, bytes: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Passes the pieces on. A piece counts as sent when the consumer asks for the next one. */
  async *measure(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    if (this.#running === 0) this.#burst = { sinceMs: this.#clock.monotonicMs(), bytes: 0 };
    this.#running += 1;
    try {
      for await (const piece of pieces) {
        yield piece;
        this.#count(piece.byteLength);
      }
    } finally {
      this.#running -= 1;
    }
  }

  #count(sentBytes: number): void {
    this.#burst.bytes += sentBytes;
    if (this.#burst.bytes < minBurstBytes) return;
    const nowMs = this.#clock.monotonicMs();
    this.#sample.ms += nowMs - this.#burst.sinceMs;
    this.#sample.bytes += this.#burst.bytes;
    this.#burst = { sinceMs: nowMs, bytes: 0 };
    // A sample ends early once it has taken too long to be fast, so a link that becomes slow is noticed in seconds.
    if (this.#sample.bytes < sampleBytes && this.#sample.ms < sampleMs) return;
    this.isFast = this.#sample.ms < sampleMs;
    this.#sample = { ms: 0, bytes: 0 };
  }
}
