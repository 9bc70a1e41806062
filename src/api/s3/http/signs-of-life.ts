/**
 * Some clients drop a connection after three silent seconds, but a read can wait much longer, above all for a block
 * that an edge is still fetching. Such a client gets something every second (docs/design/data-path.md):
 *
 * 1. Before the response, it gets `100 Continue`. No status has been sent, so an error is reported as usual.
 * 2. Within the body, it gets a few bytes that were held back from the previous piece, which has been verified.
 */
import { readSync } from 'node:fs';
import type { Awaitable } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { type FileSpan, libc } from '../../../base/os/libc.ts';
import type { S3Limits } from '../limits.ts';
import type { RequestHead } from '../request.ts';
import { proxyHeaders } from '../trusted-proxies.ts';
import type { BodySink, ReplyHead, SideWriter, Transport } from './transport.ts';

type Timing = { readonly clock: Clock; readonly limits: Pick<S3Limits, 'signOfLifeMs'> };

type Connection = BodySink & Pick<Transport, 'signal'>;

type Needs = {
  /** The first sign follows this many silent intervals. */
  readonly silentIntervals: number;
  readonly acceptsInterim: boolean;
};

/** The clients want one byte per second, and round their measurement down. */
const bytesPerSign = 4;
/** One wait gets no more signs than this, so that the client of a request that hangs can still give up. */
const maxSigns = 1024;
const reserveBytes = maxSigns * bytesPerSign;
const nothing = new Uint8Array(0);

/** Returns undefined unless the request is a read from a client that is known to be impatient. */
export function startSignsOfLife(transport: Transport, timing: Timing): SignsOfLife | undefined {
  const needs = transport.awaitsContinue ? undefined : needsOf(transport.head);
  const writer = needs && transport.sideWriter?.();
  return needs && writer && new SignsOfLife(transport, writer, needs, timing);
}

/** Many clients fail on repeated interim responses, and nginx mistakes one for the final response. */
function needsOf({ method, target, headers }: RequestHead): Needs | undefined {
  if (method !== 'GET' && method !== 'HEAD') return undefined;
  const [agent = ''] = headers.all('user-agent');
  // Without the AWS Common Runtime (CRT), the SDK for C++ uses curl, which counts only the bytes of the body.
  if (!agent.includes('CRTS3NativeClient'))
    return agent.includes('aws-sdk-cpp') ? { silentIntervals: 2, acceptsInterim: false } : undefined;
  // Older versions of the SDK for C++ send an absolute URL as the target, which HAProxy keeps and nginx rewrites.
  const acceptsInterim = !headers.hasAny(proxyHeaders) || !target.startsWith('/');
  // This header reveals the SDK for C++. Other users of the CRT wait for 30 seconds.
  return { silentIntervals: headers.has('x-amz-api-version') ? 2 : 25, acceptsInterim };
}

/** The body of the response must be sent through this object. */
export class SignsOfLife implements BodySink {
  readonly sendFile: BodySink['sendFile'];
  readonly #transport: Connection;
  readonly #writer: SideWriter;
  readonly #needs: Needs;
  readonly #timing: Timing;
  /** These bytes follow those that were sent. The reserve is empty while a piece is being sent. */
  #reserve = nothing;
  /** The bytes of the body that have not been passed to this object yet. */
  #missingBytes = 0;
  /** A transport keeps the head until the first bytes of the body are sent. */
  #hasSentHead = false;
  #silentIntervals = 0;
  #cancelTimer: () => void;

  constructor(transport: Connection, writer: SideWriter, needs: Needs, timing: Timing) {
    const { sendFile } = transport;
    this.sendFile = sendFile && ((span) => this.#sendFile(span, sendFile));
    this.#transport = transport;
    this.#writer = writer;
    this.#needs = needs;
    this.#timing = timing;
    this.#cancelTimer = this.#tickLater();
  }

  get hasBegun(): boolean {
    return this.#transport.hasBegun;
  }

  /** Call this when the response begins. Nothing is held back from a body of unknown length. */
  expect(headers: ReplyHead['headers']): void {
    this.#missingBytes = Number(headers['content-length']) || 0;
    if (this.#missingBytes === 0) this.stop();
  }

  /** Call this before the response is ended, and when it has failed. */
  stop(): void {
    this.#cancelTimer();
  }

  /** Returns a promise only if the transport does, because the caller takes that for an iteration of the event loop. */
  send(piece: Uint8Array): Promise<void> | undefined {
    this.#missingBytes -= piece.byteLength;
    const bytes = piece.byteLength < reserveBytes ? Buffer.concat([this.#take(reserveBytes), piece]) : piece;
    const dueBytes = Math.max(0, bytes.byteLength - (this.#missingBytes > 0 ? reserveBytes : 0));
    const passed = after(this.#pass(this.#take(reserveBytes)), () => this.#pass(bytes.subarray(0, dueBytes)));
    return after(passed, (): undefined => {
      // This is a copy, because the caller reuses its memory.
      this.#reserve = new Uint8Array(bytes.subarray(dueBytes));
    });
  }

  #sendFile(span: FileSpan, sendFile: NonNullable<BodySink['sendFile']>): Awaitable<number> {
    const dueBytes = Math.max(0, span.bytes - (this.#missingBytes > span.bytes ? reserveBytes : 0));
    const sendRest = () => {
      const rest = readResident({ ...span, position: span.position + dueBytes, bytes: span.bytes - dueBytes });
      return after(this.send(rest), () => dueBytes + rest.byteLength);
    };
    if (dueBytes === 0) return sendRest();
    this.#hasSentHead = true;
    const sending = after(this.#pass(this.#take(reserveBytes)), () => sendFile({ ...span, bytes: dueBytes }));
    return after(sending, (sentBytes) => {
      this.#silentIntervals = 0;
      this.#missingBytes -= sentBytes;
      return sentBytes < dueBytes || sentBytes === span.bytes ? sentBytes : sendRest();
    });
  }

  #pass(bytes: Uint8Array): Awaitable<void> {
    if (bytes.byteLength === 0) return undefined;
    this.#hasSentHead = true;
    return after(this.#transport.send(bytes), () => {
      this.#silentIntervals = 0;
    });
  }

  #take(maxBytes: number): Uint8Array {
    const taken = this.#reserve.subarray(0, maxBytes);
    this.#reserve = this.#reserve.subarray(maxBytes);
    return taken;
  }

  #tickLater(): () => void {
    return this.#timing.clock.timer(this.#timing.limits.signOfLifeMs, () => {
      if (this.#transport.signal.aborted) return;
      this.#cancelTimer = this.#tickLater();
      this.#silentIntervals += 1;
      if (this.#silentIntervals >= this.#needs.silentIntervals && this.#silentIntervals <= maxSigns) this.#sendSign();
    });
  }

  /** Interim responses come first, because a range that begins at the very end of a block has a small reserve. */
  #sendSign(): void {
    if (this.#needs.acceptsInterim && !this.#hasSentHead) {
      this.#writer.sendContinue();
    } else if (this.#reserve.byteLength > 0) {
      this.#hasSentHead = true;
      this.#writer.send(this.#take(bytesPerSign));
    }
  }
}

function after<T, R>(value: Awaitable<T>, use: (value: T) => Awaitable<R>): Awaitable<R> {
  return value instanceof Promise ? value.then(use) : use(value);
}

/** Returns no bytes if the span has left the page cache, because reading it would then block the thread. */
function readResident(span: FileSpan): Uint8Array {
  if (libc?.isResident(span) !== true) return nothing;
  const bytes = new Uint8Array(span.bytes);
  return bytes.subarray(0, readSync(span.fd, bytes, 0, span.bytes, span.position));
}
