/**
 * Keeps one request within the limits of its team, by delaying it. Requests of teams without limits have no pacer.
 *
 * 1. When its sender is verified, the request pays for itself. When it is authorized, it pays for a small body, and a
 *    large upload waits for a permit. Only these waits can end in a refusal, and they hold no memory.
 * 2. A large body and the response are paid for in slices while they are transferred. These waits have no deadline.
 *    They count neither as load nor as waiting for the client, so no timeout ends the transfer.
 * 3. A transfer pays nothing while it holds memory that it cannot give back and for which another team has waited.
 * 4. A client that hardly sends loses its permit, and the team gets back what was paid in advance. Such an upload waits
 *    for a permit again when its data arrives. So does one of the Hub, which is authorized just before it is read.
 *    The next permit may be free only in an hour, so the upload continues without one after `maxWaitMs`, or at once if
 *    it
 *    was well under way.
 */

import { LinkedAbort } from '../../../base/async/abort.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { FileSpan } from '../../../base/os/libc.ts';
import type { Membership } from '../../../base/teams/team.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { ByteRate, LimitCalls } from '../../../store/object/limits/contract.ts';
import type { BodySink, Transport } from './transport.ts';

/** No more than this is paid for before it has arrived. */
const maxPrepaidBytes = MiB;
/** A client is idle if the server waits for it during most of such a period, and gets fewer bytes than this. */
const idle = { periodMs: 250, waitMs: 200, bytes: 16 * KiB };
/** An upload may send this much without a permit. */
const bytesWithoutPermit = 64 * KiB;
/** An upload that loses its permit after this much needs no new one. It still pays for its bytes. */
const underWayBytes = MiB;

type Timing = { readonly clock: Clock; readonly maxWaitMs: number };

export class Pacer {
  /** The time for which the limits have delayed the request after its start. */
  waitedMs = 0;
  /** Whether the team pays for the body. */
  readonly pacesBody: boolean;
  readonly #store: LimitCalls;
  readonly #member: Membership;
  readonly #transport: Transport;
  /** The size is undefined if the client has not declared it. */
  readonly #bodyBytes: number | undefined;
  /** The body has at least this size, even if it comes in chunks. */
  readonly #expectedBytes: number;
  readonly #clock: Clock;
  readonly #maxWaitMs: number;
  readonly #isLarge: boolean;
  /** Undefined while the upload has no permit. */
  #releasePermit: (() => void) | undefined;
  #needsPermitAtBytes = bytesWithoutPermit;
  #stopWatching: (() => void) | undefined;
  #hasEnded = false;
  #paidBytes = 0;
  /** Bytes of the response that were paid for, but had left the page cache before they could be sent. */
  #unsentBytes = 0;
  #isHurried = false;
  #payment: LinkedAbort | undefined;

  constructor(store: LimitCalls, { team, limits }: Membership, transport: Transport, { clock, maxWaitMs }: Timing) {
    const { headers } = transport.head;
    const declaredBytes = Number(headers.get('content-length') ?? 0);
    const isDeclared = !headers.has('transfer-encoding') && Number.isSafeInteger(declaredBytes) && declaredBytes >= 0;
    this.#store = store;
    this.#member = { team, limits };
    this.#transport = transport;
    this.#bodyBytes = isDeclared ? declaredBytes : undefined;
    const decodedBytes = Number(headers.all('x-amz-decoded-content-length')[0]);
    this.#expectedBytes = this.#bodyBytes ?? (Number.isSafeInteger(decodedBytes) ? decodedBytes : 0);
    this.#clock = clock;
    this.#maxWaitMs = maxWaitMs;
    this.pacesBody = limits?.writeBytes !== undefined && this.#bodyBytes !== 0;
    this.#isLarge = (this.#bodyBytes ?? Infinity) > maxPrepaidBytes;
  }

  /** Resolves with the wait in milliseconds when the request may start. Rejects only if the signal aborts. */
  start(signal: AbortSignal): Promise<number> {
    return this.#store.payForRequest(this.#member, { signal });
  }

  /** Works like `start` for the body of an authorized request. */
  async startBody(signal: AbortSignal): Promise<number> {
    if (this.#isLarge) return await this.#takePermit(signal);
    const bytes = this.#bodyBytes ?? 0;
    const waitedMs = await this.#store.payForBody(this.#member, bytes, { signal });
    this.#paidBytes = bytes;
    this.#watchClient();
    return waitedMs;
  }

  /** Works like `start` for an entry of a batch. If the batch has to hurry, the team's next requests wait instead. */
  async payForEntry(): Promise<number> {
    const paid = await this.#wait(async (signal) => ({ waitedMs: await this.start(signal) }));
    if (paid === undefined) await this.#store.chargeRequests(this.#member, 1);
    return paid?.waitedMs ?? 0;
  }

  async payForUnsent(bytes: number): Promise<void> {
    for (let left = this.pacesBody ? bytes : 0; left > 0;) left -= await this.#pay('writeBytes', left);
  }

  /** Call this when no more of the body will be read. */
  end(): void {
    this.#hasEnded = true;
    this.#giveBack();
  }

  #takePermit(signal: AbortSignal): Promise<number> {
    const begun = Promise.withResolvers<number>();
    const announce = async (waitedMs: number) => {
      begun.resolve(waitedMs);
      if (this.#hasEnded) return;
      this.#watchClient();
      await new Promise<void>((resolve) => {
        this.#releasePermit = resolve;
      });
    };
    this.#store.takeUploadPermit(this.#member, { signal, announce }).catch(begun.reject);
    return begun.promise;
  }

  async #takeLatePermit(signal: AbortSignal): Promise<number> {
    using limit = deadline(this.#clock, this.#maxWaitMs, 'the wait for a permit', { signal });
    try {
      return await this.#takePermit(limit.signal);
    } catch (error) {
      if (signal.aborted || !limit.signal.aborted) throw error;
      this.#needsPermitAtBytes = Infinity;
      return this.#maxWaitMs;
    }
  }

  #watchClient(): void {
    const { clientWait, receivedBytes } = this.#transport;
    const { totalMs } = clientWait;
    this.#stopWatching = this.#clock.timer(idle.periodMs, () => {
      const hasWaited = clientWait.totalMs - totalMs >= idle.waitMs;
      if (hasWaited && this.#transport.receivedBytes - receivedBytes < idle.bytes) this.#giveBack();
      else this.#watchClient();
    });
  }

  #giveBack(): void {
    const { receivedBytes } = this.#transport;
    this.#stopWatching?.();
    this.#releasePermit?.();
    this.#releasePermit = undefined;
    this.#needsPermitAtBytes = receivedBytes >= underWayBytes ? Infinity : receivedBytes + bytesWithoutPermit;
    if (this.#paidBytes <= receivedBytes) return;
    // This call fails only while the server stops.
    void this.#store.payForBody(this.#member, receivedBytes - this.#paidBytes).catch(throwIfBug);
    this.#paidBytes = receivedBytes;
  }

  setHurried(isHurried: boolean): void {
    this.#isHurried = isHurried;
    if (isHurried) this.#payment?.abort(undefined);
  }

  /** Call this when bytes of the body have arrived. If it returns a function, the body must wait for that. */
  duePayment(): (() => Promise<void>) | undefined {
    const isDue = this.pacesBody && (this.#needsPermit || this.#paidBytes < this.#transport.receivedBytes);
    return isDue ? () => this.#payForReceived() : undefined;
  }

  get #needsPermit(): boolean {
    return (
      this.#isLarge && this.#releasePermit === undefined && this.#transport.receivedBytes > this.#needsPermitAtBytes
    );
  }

  async #payForReceived(): Promise<void> {
    if (this.#needsPermit) await this.#wait(async (signal) => ({ waitedMs: await this.#takeLatePermit(signal) }));
    const { receivedBytes } = this.#transport;
    // Only the client of an upload with a permit is watched, so no other pays in advance.
    const aheadBytes = this.#releasePermit === undefined ? 0 : maxPrepaidBytes;
    const goalBytes = Math.max(receivedBytes, Math.min(this.#expectedBytes, receivedBytes + aheadBytes));
    while (this.#paidBytes < receivedBytes)
      this.#paidBytes += await this.#pay('writeBytes', goalBytes - this.#paidBytes);
  }

  /** Returns a sink that passes the body of the response on at the pace of the team. */
  pace(sink: BodySink): BodySink {
    if (this.#member.limits?.readBytes === undefined) return sink;
    const { sendFile } = sink;
    return {
      get hasBegun() {
        return sink.hasBegun;
      },
      send: (bytes) => this.#send(bytes, sink),
      sendFile: sendFile && ((span) => this.#sendFile(span, sendFile)),
    };
  }

  async #send(bytes: Uint8Array, sink: BodySink): Promise<void> {
    for (let sent = 0; sent < bytes.byteLength;) {
      const paid = await this.#payToSend(bytes.byteLength - sent);
      await sink.send(bytes.subarray(sent, sent + paid));
      sent += paid;
    }
  }

  async #sendFile(span: FileSpan, sendFile: (span: FileSpan) => Awaitable<number>): Promise<number> {
    for (let sent = 0; sent < span.bytes;) {
      const paid = await this.#payToSend(span.bytes - sent);
      const more = await sendFile({ ...span, position: span.position + sent, bytes: paid });
      sent += more;
      this.#unsentBytes += paid - more;
      // The rest has left the page cache, so the caller must read it.
      if (more < paid) return sent;
    }
    return span.bytes;
  }

  async #payToSend(wantedBytes: number): Promise<number> {
    const prepaidBytes = Math.min(wantedBytes, this.#unsentBytes);
    this.#unsentBytes -= prepaidBytes;
    return prepaidBytes > 0 ? prepaidBytes : await this.#pay('readBytes', wantedBytes);
  }

  async #pay(rate: ByteRate, wantedBytes: number): Promise<number> {
    const paid = await this.#wait((signal) => this.#store.payForBytes(this.#member, rate, wantedBytes, { signal }));
    return paid?.amount ?? wantedBytes;
  }

  /** Resolves with undefined if the transfer has to hurry. */
  async #wait<T extends { waitedMs: number }>(step: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    if (this.#isHurried) return undefined;
    const { clientWait } = this.#transport;
    using payment = new LinkedAbort(this.#transport.signal);
    const { signal } = payment;
    this.#payment = payment;
    clientWait.work?.pause();
    try {
      const result = await step(signal);
      this.waitedMs += result.waitedMs;
      return result;
    } catch (error) {
      if (signal.aborted && !this.#transport.signal.aborted) return undefined;
      throw error;
    } finally {
      this.#payment = undefined;
      clientWait.work?.resume();
    }
  }
}
