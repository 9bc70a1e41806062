/** The caller's end of one block connection to another site. block-protocol.ts describes its frames. */
import { abortedError } from '../../../../base/async/abort.ts';
import { asBuffer } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { type BlockMemory, give } from '../../../../base/memory/block-memory.ts';
import { BlockConnection, type BlockHead } from '../../../../store/rpc/blocks/block-connection.ts';
import type { BlockThreads } from '../../../../store/rpc/blocks/block-threads.ts';
import type { SmallFrame } from '../../../../store/rpc/frames.ts';
import { type BodySink, frameKinds, violation } from '../../../../store/rpc/frames.ts';
import type { BlockCallOptions } from '../../peers.ts';
import { blockSecretOf, callsPerConnection, encodeBlockCall, maxUnansweredFrames, ticketOf } from './block-protocol.ts';
import { keyRefused, type Route, splitAddress } from './dial.ts';
import { decodeError, handshakeMs, stallMs } from './protocol.ts';

export type LineDependencies = {
  readonly site: string;
  readonly clock: Clock;
  readonly threads: BlockThreads;
  readonly memory: BlockMemory;
};

type LineOptions = LineDependencies & {
  readonly address: string;
  readonly route: Route;
  readonly isSmall: boolean;
  /** The failure is undefined if this end has closed the connection because it no longer needs it. */
  readonly onClose: (failure: CopysetError | undefined) => void;
};

export type BlockRequest = BlockCallOptions & { readonly method: string; readonly request: Uint8Array };

/** The answer, the error that the call rejects with, or the reason why the connection was lost. */
type Outcome = { readonly answer: Uint8Array } | { readonly error: CopysetError } | { readonly loss: CopysetError };

type Call = { readonly asked: BlockRequest; readonly settle: (outcome: Outcome) => void; isAborted: boolean };

/** A new connection costs three round trips and TCP's slow start, so an idle one is kept for this long. */
const idleMs = 10 * stallMs;
/** Only the end of its connection cancels a call. Most answers arrive within this time, and the connection stays. */
const abortedWaitMs = 1000;

export class BlockLine {
  readonly address: string;
  readonly isSmall: boolean;
  /** Rejects with `site.refused` or `site.unreachable` if the connection ends before it is open. */
  readonly opened: Promise<void>;
  readonly #options: LineOptions;
  readonly #connection: BlockConnection;
  readonly #waiting = new Set<Call>();
  /** The calls whose answers have not arrived completely, by their ids. Aborted calls stay until then. */
  readonly #sent = new Map<number, Call>();
  #stopTimer: (() => void) | undefined;
  #lastId = 0;
  #isRetired = false;
  #isUnneeded = false;
  #isClosed = false;

  constructor(options: LineOptions) {
    const { address, route, clock, threads } = options;
    const opened = Promise.withResolvers<void>();
    this.address = address;
    this.isSmall = options.isSmall;
    this.opened = opened.promise;
    this.#options = options;
    // Nobody waits for a connection that is opened before it is needed.
    opened.promise.catch(() => undefined);
    const onOpen = () => {
      opened.resolve();
      this.#continue();
    };
    this.#connection = new BlockConnection({
      clock,
      threads,
      silenceMs: stallMs,
      betweenSites: { maxUnansweredFrames, onOpen, onSmallFrame: (frame) => this.#onSmallFrame(frame) },
      onFrame: (head) => this.#onLargeFrame(head),
      onClose: (reason) => opened.reject(this.#onClose(reason)),
    });
    this.#stopTimer = clock.timer(handshakeMs, () =>
      this.#connection.close(new CopysetError('timeout', `nothing arrived for ${handshakeMs / 1000} s`)),
    );
    const origin = { address: splitAddress(address), ticket: ticketOf(route) };
    this.#connection.open(origin, blockSecretOf(route));
  }

  get isOpen(): boolean {
    return this.#connection.hasOpened;
  }

  get isRetired(): boolean {
    return this.#isRetired || this.#isClosed;
  }

  get calls(): number {
    return this.#waiting.size + this.#sent.size;
  }

  /** Never rejects. The connection must not have been closed, and the signal must not have been aborted. */
  call(asked: BlockRequest): Promise<Outcome> {
    const { signal } = asked;
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    const onAbort = () => {
      call.isAborted = true;
      this.#waiting.delete(call);
      resolve({ error: abortedError(signal as AbortSignal) });
      this.#continue();
    };
    const settle = (outcome: Outcome) => {
      signal?.removeEventListener('abort', onAbort);
      if (call.isAborted && 'answer' in outcome) give(outcome.answer);
      resolve(outcome);
    };
    const call: Call = { asked, settle, isAborted: false };
    signal?.addEventListener('abort', onAbort, { once: true });
    this.#waiting.add(call);
    this.#continue();
    return promise;
  }

  /** Closes the connection when its calls have ended. */
  retire(): void {
    this.#isRetired = true;
    this.#continue();
  }

  close(): void {
    this.#isUnneeded = true;
    this.#connection.close(new CopysetError('closed', 'the connection is no longer needed'));
  }

  /** Sends the calls for which there is capacity. If no caller waits any more, it sets the time at which to close. */
  #continue(): void {
    if (!this.isOpen || this.#isClosed) return;
    for (const call of this.#waiting) {
      if (this.#sent.size >= callsPerConnection) break;
      const id = ++this.#lastId;
      this.#waiting.delete(call);
      this.#sent.set(id, call);
      const { asked } = call;
      this.#connection.send({ kind: frameKinds.call, id, fields: encodeBlockCall(asked), body: [asked.request] });
    }
    this.#stopTimer?.();
    if (this.#sent.values().some(({ isAborted }) => !isAborted)) return;
    const waitMs = this.#isRetired ? 0 : this.#sent.size > 0 ? abortedWaitMs : idleMs;
    this.#stopTimer = this.#options.clock.timer(waitMs, () => this.close());
  }

  #onSmallFrame({ kind, id, body }: SmallFrame): void {
    if (kind === frameKinds.error) {
      this.#finish(id, { error: decodeError(asBuffer(body).toString(), this.#options.site) });
    } else if (this.#accepts({ kind, id, bodyBytes: body.byteLength })) this.#finish(id, { answer: body });
  }

  #onLargeFrame(head: BlockHead): BodySink | undefined {
    const asked = this.#accepts(head);
    if (asked === undefined) return undefined;
    const into = this.#options.memory.take(head.bodyBytes);
    const done = () => this.#finish(head.id, { answer: into });
    return { into, chunksFrom: asked.chunksFrom, computesName: asked.computesName, done, abandon: () => give(into) };
  }

  /** Returns the request that this frame answers, or undefined after it has refused an answer that is too long. */
  #accepts({ kind, id, bodyBytes }: BlockHead): BlockRequest | undefined {
    if (kind !== frameKinds.response) throw violation(`a frame of kind ${kind} instead of an answer`);
    const { asked } = this.#callOf(id);
    if (bodyBytes <= asked.maxResponseBytes) return asked;
    const message = `Site ${this.#options.site} sent ${bodyBytes} bytes, but the limit is ${asked.maxResponseBytes}`;
    this.#finish(id, { error: new CopysetError('request.too_large', message) });
    return undefined;
  }

  #callOf(id: number): Call {
    const call = this.#sent.get(id);
    if (call === undefined) throw violation('an answer belongs to no call');
    return call;
  }

  #finish(id: number, outcome: Outcome): void {
    this.#callOf(id).settle(outcome);
    this.#sent.delete(id);
    this.#continue();
  }

  #onClose(reason: CopysetError): CopysetError {
    const loss = reason.code === 'access.denied' ? keyRefused() : new CopysetError('site.unreachable', reason.message);
    this.#stopTimer?.();
    this.#isClosed = true;
    for (const call of [...this.#sent.values(), ...this.#waiting]) call.settle({ loss });
    this.#sent.clear();
    this.#waiting.clear();
    this.#options.onClose(this.#isUnneeded ? undefined : loss);
    return loss;
  }
}
