/**
 * Keeps one request within the limits of its team, by delaying it. Requests of teams without limits have no pacer.
 *
 * 1. Before the request starts, it pays for itself and for a small body. A large upload waits for its turn instead.
 *    Only these waits can end in a refusal, and the request holds no memory during them.
 * 2. A large body and the response are paid for in slices while they are transferred. These waits have no deadline.
 *    They count neither as load nor as waiting for the client, so no timeout ends the transfer.
 * 3. A transfer pays nothing while it holds memory that it cannot give back and for which another team has waited.
 */
import { LinkedAbort } from '../../../base/async/abort.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import type { FileSpan } from '../../../base/libc.ts';
import type { Membership } from '../../../base/team.ts';
import { MiB } from '../../../base/units.ts';
import type { ByteRate, LimitCalls } from '../../../store/object/limits/contract.ts';
import type { BodySource, PooledBuffer } from '../../../store/object/store.ts';
import type { BodySink, Transport } from './transport.ts';

/** No more than this is paid for before it has arrived. */
const maxPrepaidBytes = MiB;

export class Pacer {
  /** The time for which the limits have delayed the request after its start. */
  waitedMs = 0;
  /** Whether the body must pass through `receive`. */
  readonly pacesBody: boolean;
  readonly #store: LimitCalls;
  readonly #member: Membership;
  readonly #transport: Transport;
  /** The size is undefined if the client has not declared it. */
  readonly #bodyBytes: number | undefined;
  readonly #ended = Promise.withResolvers<void>();
  #paidBytes = 0;
  /** Bytes of the response that were paid for, but had left the page cache before they could be sent. */
  #unsentBytes = 0;
  #isHurried = false;
  #payment: LinkedAbort | undefined;

  constructor(store: LimitCalls, { team, limits }: Membership, transport: Transport) {
    const { headers } = transport.head;
    const declaredBytes = Number(headers.get('content-length') ?? 0);
    const isDeclared = !headers.has('transfer-encoding') && Number.isSafeInteger(declaredBytes) && declaredBytes >= 0;
    this.#store = store;
    this.#member = { team, limits };
    this.#transport = transport;
    this.#bodyBytes = isDeclared ? declaredBytes : undefined;
    this.pacesBody = limits?.writeBytes !== undefined && (this.#bodyBytes ?? Infinity) > maxPrepaidBytes;
  }

  /** Resolves with the wait in milliseconds when the request may start. Rejects only if the signal aborts. */
  async start(signal: AbortSignal): Promise<number> {
    const prepaidBytes = this.pacesBody ? 0 : (this.#bodyBytes ?? 0);
    const paidAfterMs = await this.#store.payForRequest(this.#member, prepaidBytes, { signal });
    if (!this.pacesBody) return paidAfterMs;
    const turn = Promise.withResolvers<number>();
    const announce = (waitedMs: number) => {
      turn.resolve(waitedMs);
      return this.#ended.promise;
    };
    this.#store.takeUploadTurn(this.#member, { signal, announce }).catch(turn.reject);
    return paidAfterMs + (await turn.promise);
  }

  /** Call this when the request has ended in any way. */
  end(): void {
    this.#ended.resolve();
  }

  setHurried(isHurried: boolean): void {
    this.#isHurried = isHurried;
    if (isHurried) this.#payment?.abort(undefined);
  }

  /** Returns the next piece of the body when it is paid for. */
  async receive(pieces: AsyncIterator<PooledBuffer>): Promise<IteratorResult<PooledBuffer>> {
    const next = await pieces.next();
    if (next.done === true) return next;
    const { receivedBytes } = this.#transport;
    const goalBytes = Math.max(receivedBytes, Math.min(this.#bodyBytes ?? 0, receivedBytes + maxPrepaidBytes));
    try {
      while (this.#paidBytes < receivedBytes)
        this.#paidBytes += await this.#pay('writeBytes', goalBytes - this.#paidBytes);
    } catch (error) {
      next.value.release();
      throw error;
    }
    return next;
  }

  /** The destination for the body of the response. */
  get sink(): BodySink {
    const transport = this.#transport;
    if (this.#member.limits?.readBytes === undefined) return transport;
    const { sendFile } = transport;
    return {
      get hasBegun() {
        return transport.hasBegun;
      },
      send: (bytes) => this.#send(bytes),
      sendFile: sendFile && ((span) => this.#sendFile(span, sendFile)),
    };
  }

  async #send(bytes: Uint8Array): Promise<void> {
    for (let sent = 0; sent < bytes.byteLength; ) {
      const paid = await this.#payToSend(bytes.byteLength - sent);
      await this.#transport.send(bytes.subarray(sent, sent + paid));
      sent += paid;
    }
  }

  async #sendFile(span: FileSpan, sendFile: (span: FileSpan) => Awaitable<number>): Promise<number> {
    for (let sent = 0; sent < span.bytes; ) {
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
    if (this.#isHurried) return wantedBytes;
    const { clientWait } = this.#transport;
    using payment = new LinkedAbort(this.#transport.signal);
    const { signal } = payment;
    this.#payment = payment;
    clientWait.work?.pause();
    try {
      const { amount, waitedMs } = await this.#store.payForBytes(this.#member, rate, wantedBytes, { signal });
      this.waitedMs += waitedMs;
      return amount;
    } catch (error) {
      if (signal.aborted && !this.#transport.signal.aborted) return wantedBytes;
      throw error;
    } finally {
      clientWait.work?.resume();
    }
  }
}

/** Returns the same body at the pace of its team. The team of a form is known only after its fields have been read. */
export function pacedBody(source: BodySource, findPacer: () => Pacer | undefined): BodySource {
  return {
    [Symbol.asyncIterator]() {
      const pieces = source[Symbol.asyncIterator]();
      return {
        next() {
          const pacer = findPacer();
          return pacer?.pacesBody ? pacer.receive(pieces) : pieces.next();
        },
        return: async () => (await pieces.return?.()) ?? { done: true, value: undefined },
      };
    },
    grant(bytes) {
      // A grant would let the connection fill a whole block at once, whose memory could then not be given back.
      if (!findPacer()?.pacesBody) source.grant?.(bytes);
    },
  };
}
