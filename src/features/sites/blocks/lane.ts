/** Makes the requests for one kind of blocks, small or large. It bundles short pieces, and pays for the bandwidth. */
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { copyOf } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { give, giveAtEnd } from '../../../base/memory/block-memory.ts';
import { KiB } from '../../../base/units.ts';
import { type Arrival, takeArrival } from '../../../store/rpc/blocks/arrival-checksums.ts';
import { maxEdgeRequestBytes, type Peers } from '../peers.ts';
import { readBlocks, type WantedBlock } from '../protocol/messages.ts';
import {
  decodeAnswer,
  firstBodyAt,
  maxAnswerBytes,
  maxBundle,
  maxContentBytes,
  type Piece,
  type Terms,
} from './answer.ts';
import type { Pay } from './limit.ts';
import type { LinkMeter } from './link-meter.ts';

/** `arrival` has what a data thread has computed of the body. The body may be in block memory. */
export type ReceivedPiece = Piece & { readonly arrival?: Arrival };

type LaneOptions = {
  readonly peers: Pick<Peers, 'callForBlocks' | 'limitOf'>;
  readonly site: string;
  readonly clock: Clock;
  readonly isSmall: boolean;
  readonly meter: LinkMeter;
  readonly pay: Pay;
  /** Returns the bandwidth limit in bytes per second, which may be infinite. */
  readonly limit: () => number;
  readonly onTerms: (terms: Terms) => void;
};

type Entry = CallOptions & { readonly wanted: WantedBlock; readonly result: PromiseWithResolvers<ReceivedPiece> };

/** Beyond these numbers of running calls, the pieces that wait form larger bundles. */
const maxCalls = { small: 16, large: 64 };
/** A request should take about this long, apart from the link's delay, so that a broken connection loses little. */
const requestMs = 1_000;
const firstRequestBytes = 64 * KiB;
const minRequestBytes = 16 * KiB;
/** A request is at most this many times as large as one that has succeeded. */
const maxGrowth = 16;
/** Under a limit, a request has the bytes of this time. */
const limitedRequestSeconds = 0.5;

export class Lane {
  readonly #options: LaneOptions;
  /** The memory for arriving blocks bounds this queue. */
  #waiting: Entry[] = [];
  #calls = 0;
  #isScheduled = false;
  /** The bytes that were paid for but have not crossed the link. A negative number is a debt. */
  #creditBytes = 0;
  /** The size of a request that takes about `requestMs`. */
  #fittingBytes = firstRequestBytes;

  constructor(options: LaneOptions) {
    this.#options = options;
  }

  /** The most bytes that a request should ask for now. */
  get requestBytes(): number {
    return Math.ceil(Math.min(this.#fittingBytes, this.#options.limit() * limitedRequestSeconds));
  }

  /** Asks once for one piece. The caller gives its body back. */
  request(wanted: WantedBlock, { signal }: CallOptions): Promise<ReceivedPiece> {
    throwIfAborted(signal);
    const result = Promise.withResolvers<ReceivedPiece>();
    this.#waiting.push({ wanted, signal, result });
    if (2 * maxContentBytes(wanted) > Math.min(maxBundle.bytes, this.requestBytes)) this.#startCalls();
    else if (!this.#isScheduled) {
      this.#isScheduled = true;
      // The short pause lets the blocks of neighboring versions join the same request.
      this.#options.clock.timer(1, () => {
        this.#isScheduled = false;
        this.#startCalls();
      });
    }
    return raceAbort(result.promise, signal).catch((error: unknown) => {
      result.promise.then(
        ({ body }) => give(body),
        () => undefined,
      );
      throw error;
    });
  }

  #startCalls(): void {
    this.#waiting = this.#waiting.filter(({ signal }) => signal?.aborted !== true);
    while (this.#calls < maxCalls[this.#options.isSmall ? 'small' : 'large'] && this.#waiting.length > 0) {
      const maxBytes = Math.min(maxBundle.bytes, this.requestBytes);
      const entries = this.#waiting.splice(0, countForRequest(this.#waiting, maxBytes));
      this.#calls += 1;
      void this.#call(entries)
        .catch((error: unknown) => {
          for (const { result } of entries) result.reject(error);
        })
        .finally(() => {
          this.#calls -= 1;
          this.#startCalls();
        });
    }
  }

  async #call(entries: readonly Entry[]): Promise<void> {
    const { site, onTerms } = this.#options;
    using abandoned = new DisposableStack();
    const signal = whenAllAbort(entries, abandoned);
    const blocks = entries.map(({ wanted }) => wanted);
    const paidBytes = await this.#payFor(blocks, { signal });
    const answer = await this.#send(blocks, { signal }).catch((error: unknown) => {
      // A link that keeps breaking may still deliver shorter answers.
      const halfBytes = Math.max(minRequestBytes, expectedBytesOf(blocks) / 2);
      if (isCopysetError(error, 'site.unreachable')) this.#fittingBytes = Math.min(this.#fittingBytes, halfBytes);
      throw error;
    });
    const toGive = [answer];
    using _ = giveAtEnd(toGive);
    if (paidBytes !== undefined) this.#creditBytes += paidBytes - answer.byteLength;
    const { terms, pieces } = decodeAnswer(site, answer, entries.length);
    onTerms(terms);
    // A single piece takes the memory of the answer with it.
    const arrival = entries.length === 1 ? takeArrival(toGive.pop() as Uint8Array, firstBodyAt) : undefined;
    for (const [at, { size, body }] of pieces.entries())
      entries[at]?.result.resolve(arrival === undefined ? { size, body: copyOf(body) } : { size, body, arrival });
  }

  /** Pays in advance for the expected bytes, and returns their number. Without a limit, it returns undefined. */
  async #payFor(blocks: readonly WantedBlock[], options: CallOptions): Promise<number | undefined> {
    const { pay, limit, isSmall } = this.#options;
    const bytesPerSecond = limit();
    if (bytesPerSecond === Infinity) return undefined;
    const expectedBytes = expectedBytesOf(blocks);
    const bytes = expectedBytes - this.#creditBytes;
    this.#creditBytes = Math.max(0, -bytes);
    if (bytes > 0) await pay({ bytes, bytesPerSecond, isSmall }, options);
    return expectedBytes;
  }

  async #send(blocks: readonly WantedBlock[], { signal }: CallOptions): Promise<Uint8Array> {
    const { peers, site, clock, meter, isSmall } = this.#options;
    const [first] = blocks as [WantedBlock];
    const isWhole = blocks.length === 1 && first.base === undefined && maxContentBytes(first) === first.bytes;
    const isPlain = blocks.every(({ base }) => base === undefined);
    const measured = isPlain && !isSmall ? meter.plain : undefined;
    using _ = measured?.begin();
    const beganMs = clock.monotonicMs();
    const answer = await peers.callForBlocks(site, readBlocks.name, readBlocks.request.encode({ blocks }), {
      signal,
      isSmall,
      maxResponseBytes: maxAnswerBytes(blocks),
      ...(isWhole && { chunksFrom: firstBodyAt, computesName: true }),
    });
    measured?.add(answer.byteLength);
    this.#noteAnswer(answer.byteLength, clock.monotonicMs() - beganMs);
    return answer;
  }

  /** The size shrinks only after a request that took twice as long as it should, so that whole blocks stay whole. */
  #noteAnswer(bytes: number, tookMs: number): void {
    const { meter } = this.#options;
    meter.noteDuration(tookMs);
    const growth = Math.min(maxGrowth, (requestMs + 2 * meter.delayMsOf(bytes)) / tookMs);
    const fittingBytes = Math.max(minRequestBytes, growth * bytes);
    this.#fittingBytes = (growth < 0.5 ? Math.min : Math.max)(this.#fittingBytes, fittingBytes);
  }
}

/** Returns the bytes of a plain answer. A manifest block counts as empty, because most are very small. */
function expectedBytesOf(blocks: readonly WantedBlock[]): number {
  return blocks.reduce(
    (sum, { bytes = 0, from, maxBytes = Infinity }) => sum + Math.min(Math.max(0, bytes - from), maxBytes),
    0,
  );
}

function countForRequest(waiting: readonly Entry[], maxBytes: number): number {
  let bytes = 0;
  let requestBytes = 0;
  const beyond = waiting.findIndex(({ wanted }, at) => {
    // Only keys and bases can make a request too long.
    const mayBeLong = wanted.of !== undefined || wanted.base !== undefined;
    requestBytes += mayBeLong ? readBlocks.request.encode({ blocks: [wanted] }).byteLength : 80;
    bytes += maxContentBytes(wanted);
    return at === maxBundle.blocks || bytes > maxBytes || requestBytes > maxEdgeRequestBytes;
  });
  return beyond < 0 ? waiting.length : Math.max(1, beyond);
}

/** Returns a signal that aborts when nobody waits for the call any more. */
function whenAllAbort(entries: readonly Entry[], stack: DisposableStack): AbortSignal | undefined {
  const signals = new Set(entries.map(({ signal }) => signal));
  if (signals.size === 1) return entries[0]?.signal;
  const all = new AbortController();
  const onAbort = () => {
    if (signals.values().every((signal) => signal?.aborted)) all.abort();
  };
  for (const signal of signals) {
    signal?.addEventListener('abort', onAbort);
    stack.defer(() => signal?.removeEventListener('abort', onAbort));
  }
  return all.signal;
}
