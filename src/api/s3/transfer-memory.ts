/**
 * The memory for what must be kept whole while a client sends or receives it: documents and large replies. See
 * docs/design/overload.md.
 *
 * 1. Bytes are charged when they arrive, so announcing a body costs nothing.
 * 2. If the sender's share of that memory is used up, the transfer waits for its whole size in a second pool. It then
 *    needs nothing more, so half-received bodies cannot wait for each other forever.
 * 3. A transfer that is slow while it holds such a reservation is ended as soon as another client has waited for it.
 *    If only the limits of its team slow it, it hurries instead.
 */

import { MemoryBudget } from '../../base/async/memory-budget.ts';
import type { Permit } from '../../base/async/semaphore.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ByteSource } from '../../base/streams/byte-source.ts';
import { observed } from '../../base/streams/byte-stages.ts';
import { type Requester, shareOf } from '../../base/teams/fair-shares.ts';
import { KiB } from '../../base/units.ts';

/** The connection of one request. */
type Link = {
  /** Whether the server waits for the client now, and for how long it has done so in total. */
  readonly clientWait: { readonly isWaiting: boolean; readonly totalMs: number };
  /** Ends the wait for the client. The client gets this error, unless the response has begun. */
  interrupt(reason: CopysetError): void;
  /** While a transfer is hurried, the limits of its team do not delay it. */
  setHurried?(isHurried: boolean): void;
};

export type Transfer = { readonly requester: Requester; readonly signal: AbortSignal; readonly link: Link };

/** The memory of one body or reply. */
export type Hold = Permit & {
  /**
   * Call this when `bytes` are in memory in total. Returns undefined if there is no need to wait. Rejects with `busy`
   * if the wait is too long.
   */
  cover(bytes: number): Promise<void> | undefined;
  /** Works like `cover`, but returns false where that would wait. */
  tryCover(bytes: number): boolean;
};

type Options = {
  readonly clock: Clock;
  readonly capacityBytes: number;
  /** The size of the largest transfer. */
  readonly largestBytes: number;
  readonly maxWaitMs: number;
};

/** Transfers up to this size do not have to wait behind larger ones. */
const smallBytes = 256 * KiB;
/** Tiny pieces are charged together, because each charge takes memory itself. */
const minChargeBytes = 4 * KiB;
/** A transfer is slow if the server has waited for this long, and also for its bytes to arrive at this rate. */
const slow = { afterMs: 1000, bytesPerMs: 4 * KiB };

type Reserved = { readonly transfer: Transfer; readonly isSlow: () => boolean };

export class TransferMemory {
  readonly #clock: Clock;
  readonly #maxWaitMs: number;
  readonly #arrived: MemoryBudget;
  readonly #whole: MemoryBudget;
  readonly #reserved = new Set<Reserved>();

  constructor({ clock, capacityBytes, largestBytes, maxWaitMs }: Options) {
    const wholeBytes = Math.ceil(Math.min(capacityBytes, Math.max(capacityBytes / 2, 1.25 * largestBytes)));
    const forSmall = Math.floor(Math.max(0, Math.min(wholeBytes / 5, wholeBytes - largestBytes)));
    const shared = { clock, maxWaitMs, reservedForLargeBytes: 0 };
    const oneKind = { smallBytes: 0, reservedForSmallBytes: 0 };
    this.#clock = clock;
    this.#maxWaitMs = maxWaitMs;
    this.#arrived = new MemoryBudget({ ...shared, ...oneKind, capacityBytes: capacityBytes - wholeBytes });
    this.#whole = new MemoryBudget({
      ...shared,
      capacityBytes: wholeBytes,
      smallBytes,
      reservedForSmallBytes: forSmall,
    });
  }

  /** Charges nothing yet. `maxBytes` is the most that the caller will keep. */
  hold(transfer: Transfer, maxBytes: number, maxWaitMs = this.#maxWaitMs): Hold {
    const permits: Permit[] = [];
    let [arrivedBytes, chargedBytes] = [0, 0];
    let isReleased = false;
    const releasePermits = () => {
      for (const permit of permits.splice(0)) permit.release();
    };
    const reserveWhole = async () => {
      const reservation = await this.#reserve(transfer, maxBytes, maxWaitMs);
      if (isReleased) return reservation.release();
      const { clientWait } = transfer.link;
      const [sinceMs, sinceBytes] = [clientWait.totalMs, arrivedBytes];
      const allowedMs = () => slow.afterMs + (arrivedBytes - sinceBytes) / slow.bytesPerMs;
      const reserved = { transfer, isSlow: () => clientWait.isWaiting && clientWait.totalMs - sinceMs > allowedMs() };
      this.#reserved.add(reserved);
      releasePermits();
      const forget = () => {
        this.#reserved.delete(reserved);
        transfer.link.setHurried?.(false);
      };
      permits.push(reservation, { release: forget, [Symbol.dispose]: forget });
      chargedBytes = maxBytes;
    };
    const tryCover = (bytes: number) => {
      arrivedBytes = bytes;
      if (Math.min(bytes, maxBytes) <= chargedBytes) return true;
      const more = Math.min(Math.max(bytes - chargedBytes, minChargeBytes), maxBytes - chargedBytes);
      const permit = this.#arrived.forRequester(transfer.requester).tryAcquire(more);
      if (permit === undefined) return false;
      permits.push(permit);
      chargedBytes += more;
      return true;
    };
    const cover = (bytes: number) => (tryCover(bytes) ? undefined : reserveWhole());
    const release = () => {
      isReleased = true;
      releasePermits();
    };
    return { cover, tryCover, release, [Symbol.dispose]: release };
  }

  async #reserve({ requester, signal }: Transfer, bytes: number, maxWaitMs: number): Promise<Permit> {
    const budget = this.#whole.forRequester(requester);
    const wanted = Math.min(bytes, budget.maxBytes);
    const granted = budget.tryAcquire(wanted);
    if (granted !== undefined) return granted;
    const cutSlow = () => {
      for (const { transfer, isSlow } of this.#reserved) {
        if (shareOf(transfer.requester) === shareOf(requester)) continue;
        if (isSlow()) transfer.link.interrupt(displaced());
        else transfer.link.setHurried?.(true);
      }
      cancel = this.#clock.timer(slow.afterMs / 2, cutSlow);
    };
    let cancel = this.#clock.timer(slow.afterMs / 2, cutSlow);
    return await budget.acquire(wanted, { signal, maxWaitMs }).finally(() => cancel());
  }
}

function displaced(): CopysetError {
  return new CopysetError('busy', 'the transfer was slow, and other clients were waiting for its memory');
}

/** Returns the same body, whose pieces are charged to `hold` as they arrive. */
export function charged(source: ByteSource, hold: Hold): ByteSource {
  let arrivedBytes = 0;
  return observed(source, ({ byteLength }) => {
    arrivedBytes += byteLength;
    return hold.tryCover(arrivedBytes) ? undefined : async () => await hold.cover(arrivedBytes);
  });
}
