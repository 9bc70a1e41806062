/**
 * The contract for transferring a request and its response. exchange.ts uses it. The S3 port, forwarded requests and
 * the console each implement it.
 *
 * `ClientWait`, at the end of this file, measures and limits how long the server waits for a client.
 */

import type { Awaitable } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { ReadBudget } from '../../../base/net/read-budget.ts';
import type { FileSpan } from '../../../base/os/libc.ts';
import type { ByteSource } from '../../../base/streams/byte-source.ts';
import type { ForwardedReply } from '../forwarded-request.ts';
import type { S3Limits } from '../limits.ts';
import type { RequestHead } from '../request.ts';
import type { Client } from '../trusted-proxies.ts';
import type { Work } from './load-limiter.ts';

export type ReplyHead = Pick<ForwardedReply, 'status' | 'headers' | 'changedKeys' | 'plan'>;

export type Transport = {
  readonly head: RequestHead;
  readonly remoteAddress: string;
  readonly tlsVersion?: string | undefined;
  /** Set if the request did not arrive on the S3 port, and its client is already known. */
  readonly client?: Client;
  /** The same object for all requests of a connection. A forwarded request has none. */
  readonly socket?: object;
  /** The budget of the connection. A forwarded request has none. */
  readonly budget?: ReadBudget;
  /** Is called when the sender is verified. It throws `busy` if the request must not start. */
  noteTeam?(team: string): void;
  readonly clientWait: ClientWait;
  /** Aborts when the client disconnects or the server stops. All pending calls then reject. */
  readonly signal: AbortSignal;
  /** The number of bytes that were read from the body. */
  readonly receivedBytes: number;
  /** The number of bytes of the response body that were passed on for sending. */
  readonly sentBytes: number;
  /** Whether part of the request has yet to arrive. In that case, the connection cannot be reused. */
  readonly isArriving: boolean;
  /**
   * Whether the client sent `Expect: 100-continue` and has not received `100 Continue` yet. The connection must then be
   * closed after the response, because botocore would confuse the next response with this one.
   */
  readonly awaitsContinue: boolean;
  /** Whether the response has started. */
  readonly hasBegun: boolean;
  /**
   * Reads the body, and must be called only once. A client that waits for `100 Continue` receives it when the first
   * part is requested, or immediately if the body is empty. Rejects if the body is malformed, too slow or incomplete.
   */
  readBody(): ByteSource;
  /** Sends the head. Without a Content-Length, `end` marks the end of the body. Throws if a header is invalid. */
  begin(head: ReplyHead): void;
  /**
   * Sends part of the response body. Resolves when the caller may reuse the memory, and rejects if the client is too
   * slow. Returns undefined if the memory can be reused immediately. It may also throw synchronously.
   */
  send(bytes: Uint8Array): Promise<void> | undefined;
  /**
   * Sends a file range with `sendfile`. The response must have a Content-Length. Returns the number of bytes sent,
   * which is less than requested if sending reached bytes that are not in the page cache. The file must stay open until
   * the result is available. This property is undefined if the transport does not support `sendfile`.
   */
  readonly sendFile?: ((span: FileSpan) => Awaitable<number>) | undefined;
  /** Only a connection with HTTP/1.1 has such a writer. */
  sideWriter?(): SideWriter | undefined;
  /**
   * Ends the response. If the request is still arriving, the server keeps reading for a short time, so that the client
   * can receive the response.
   */
  end(): Promise<void> | undefined;
  /**
   * Gives up on a client for which the server waits. The body fails with `reason`, so the client gets an error
   * response. If the response has begun, the connection is closed instead.
   */
  interrupt(reason: CopysetError): void;
  /**
   * Closes the connection immediately, so that the response does not look complete. Before a response has begun, nginx
   * counts this as a failure of the node, so a client must not be able to cause it then.
   */
  cut(): void;
};

/** Writes a few bytes while the request waits for something else. It neither waits for the client nor throws. */
export type SideWriter = {
  /** Sends `100 Continue`. This is possible until the first byte of the body is sent, even after `begin`. */
  sendContinue(): void;
  /** Sends part of a body that has a Content-Length. The memory must not be reused. */
  send(bytes: Uint8Array): void;
};

/** The part of a transport that sends the body of a response. */
export type BodySink = Pick<Transport, 'hasBegun' | 'send' | 'sendFile'>;

/**
 * Measures how long the server waits for the client, so that a client is never disconnected because the server is slow.
 * It also enforces a minimum transfer rate, because a client that sends a byte now and then never reaches an idle
 * timeout.
 */
export class ClientWait {
  readonly #clock: Clock;
  readonly #limits: Pick<S3Limits, 'minBytesPerSecond' | 'idleTimeoutMs'>;
  #waits = 0;
  /** Since when the server has been waiting without getting a byte. */
  #sinceMs: number | undefined;
  /** The time spent waiting for the client since the transfer rate was last checked. */
  #waitedMs = 0;
  #totalMs = 0;
  #receivedBytes = 0;
  /** The request's entry in the load limiter. It is paused while the server waits for the client. */
  work: Work | undefined;

  constructor(clock: Clock, limits: Pick<S3Limits, 'minBytesPerSecond' | 'idleTimeoutMs'>) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** Counts the time until `step` settles as waiting for the client. */
  async during<T>(step: Promise<T>): Promise<T> {
    this.#waits += 1;
    this.#settle();
    this.work?.pause();
    try {
      return await step;
    } finally {
      this.#waits -= 1;
      this.#settle();
      this.work?.resume();
    }
  }

  #settle(): void {
    const nowMs = this.#clock.monotonicMs();
    const waitedMs = nowMs - (this.#sinceMs ?? nowMs);
    this.#waitedMs += waitedMs;
    this.#totalMs += waitedMs;
    this.#sinceMs = this.#waits > 0 ? nowMs : undefined;
  }

  get isWaiting(): boolean {
    return this.#sinceMs !== undefined;
  }

  /** The time for which the server has waited for the client, including a wait that has not ended. */
  get totalMs(): number {
    return this.#totalMs + (this.#sinceMs === undefined ? 0 : this.#clock.monotonicMs() - this.#sinceMs);
  }

  /** Whether the server has been waiting for the client for at least `ms`. */
  isLongerThan(ms: number): boolean {
    return this.#sinceMs !== undefined && this.#clock.monotonicMs() - this.#sinceMs >= ms;
  }

  /** Counts bytes of the request body. Throws if the client sends too slowly. */
  received(bytes: number): void {
    const { minBytesPerSecond, idleTimeoutMs } = this.#limits;
    this.#receivedBytes += bytes;
    if (this.isWaiting) this.#settle();
    if (this.#waitedMs < idleTimeoutMs) return;
    if (this.#receivedBytes < (minBytesPerSecond * this.#waitedMs) / 1000) {
      throw tooSlow(`The body was sent with less than ${minBytesPerSecond} bytes per second`);
    }
    this.#waitedMs = 0;
    this.#receivedBytes = 0;
  }

  /** The maximum time in which the client must receive this many bytes. */
  timeoutMs(bytes: number): number {
    const { minBytesPerSecond, idleTimeoutMs } = this.#limits;
    return idleTimeoutMs + (bytes * 1000) / minBytesPerSecond;
  }
}

/** The error for a client that sends too slowly. The client receives it as RequestTimeout. */
export function tooSlow(why: string): CopysetError {
  return new CopysetError('request.aborted', why, { details: { s3: 'RequestTimeout' } });
}
