/**
 * The links between simulated sites. They delay calls and answers, and break at any point. They
 * can also lose an answer, and deliver a request twice or long after its caller has given up.
 */
import { raceAbort, throwIfAborted } from '../../../src/base/async/abort.ts';
import { Semaphore } from '../../../src/base/async/semaphore.ts';
import { concatBytes } from '../../../src/base/bytes.ts';
import { type Clock, deadline } from '../../../src/base/clock.ts';
import { CopysetError, fromWire, throwIfBug, toWire } from '../../../src/base/errors.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { firstBodyAt } from '../../../src/features/sites/blocks/answer.ts';
import type { BlockMethod, Peer, PeerCallOptions, PeerMethod, Peers } from '../../../src/features/sites/peers.ts';
import { answerOf } from '../../support/block-answers.ts';
import type { Running, SimSite } from './site.ts';

type Call = {
  readonly from: Peer;
  readonly site: string;
  readonly method: string;
  readonly request: Uint8Array;
  readonly isForBlocks: boolean;
};

/** The real connections give up after this time without a byte. */
const stallMs = 30_000;
const maxLateMs = 15_000;

export class Network {
  /** The names of the sites that are cut off from all others. */
  readonly isolated = new Set<string>();
  /** With the entry `a>b`, site a cannot call site b. Site b can still call site a. */
  readonly blockedCalls = new Set<string>();
  /** With the entry `a>b`, site b receives the calls of site a, but its answers are lost. */
  readonly lostAnswers = new Set<string>();
  /** Whether a call that cannot get through waits for its timeout, instead of failing at once. */
  isBlackHole = false;
  /** The chance that a step of a call takes up to 1.5 seconds instead of 30 ms. */
  slowRate = 0.02;
  /** The chance that a connection breaks at each step of a call. */
  breakRate = 0;
  /** The chance that a request is delivered a second time, up to 15 seconds later. */
  duplicateRate = 0;
  /** The chance that a call fails, and its request is delivered up to 15 seconds later. */
  lateRate = 0;
  /** The chance that an answer with blocks is changed on its way. */
  flipRate = 0;
  /** The rate at which one answer carries blocks. */
  bytesPerSecond = Number.POSITIVE_INFINITY;
  /** The rate that all answers with blocks share. They are sent one at a time. */
  sharedBytesPerSecond = Number.POSITIVE_INFINITY;
  /** The number of bytes that answers with blocks have carried. */
  blockBytes = 0;
  /** The number of calls that were begun, by method. */
  readonly calls = new Map<string, number>();
  /** The number of requests that were delivered without a caller. */
  strayRequests = 0;
  /** The bugs that handlers have thrown for such requests. */
  readonly strayBugs: unknown[] = [];
  /** Whether the site takes the caller for a member of its group. */
  accepts: (site: string, caller: Peer) => boolean = () => true;
  readonly #random: Random;
  readonly #sites: ReadonlyMap<string, SimSite>;
  readonly #clock: Clock;
  readonly #mutex = new Semaphore('the shared link', 1, Number.POSITIVE_INFINITY);

  /** `clock` must outlive the sites, because a request can outlive its sender. */
  constructor(random: Random, sites: ReadonlyMap<string, SimSite>, clock: Clock) {
    this.#random = random;
    this.#sites = sites;
    this.#clock = clock;
  }

  peersOf(from: SimSite): Peers {
    const caller = () => ({ name: from.name, number: from.number });
    return {
      call: (site, method, request, options = {}) =>
        this.#call(from, { from: caller(), site, method, request, isForBlocks: false }, options),
      callForBlocks: async (site, method, request, options) => {
        const pieces = this.#call(from, { from: caller(), site, method, request, isForBlocks: true }, options);
        const answer = concatBytes(...(await Array.fromAsync(pieces)));
        if (answer.byteLength <= options.maxResponseBytes) return answer;
        throw new CopysetError('request.too_large', `an answer has more than ${options.maxResponseBytes} bytes`);
      },
      limitOf: () => undefined,
    };
  }

  /** Whether the partitions let a call from one site reach the other. */
  connects(from: string, to: string): boolean {
    return !this.isolated.has(from) && !this.isolated.has(to) && !this.blockedCalls.has(`${from}>${to}`);
  }

  async *#call(from: SimSite, call: Call, { signal, reachMs = stallMs }: PeerCallOptions): AsyncGenerator<Uint8Array> {
    const random = this.#random;
    const { site } = call;
    this.calls.set(call.method, (this.calls.get(call.method) ?? 0) + 1);
    // The calls of a crashed process never return.
    const { clock } = from.running ?? (await new Promise<never>(() => undefined));
    const target = this.#sites.get(site)?.running;
    const travel = async (what: 'request' | 'answer') => {
      await clock.sleep(1 + random.integer(random.float() < this.slowRate ? 1_500 : 30), { signal });
      const isCut = () =>
        !this.connects(from.name, site) || (what === 'answer' && this.lostAnswers.has(`${from.name}>${site}`));
      const endMs = clock.monotonicMs() + (what === 'request' ? reachMs : stallMs);
      // As with TCP, the call continues if the black hole ends in time.
      while (this.isBlackHole && isCut() && clock.monotonicMs() < endMs) await clock.sleep(1_000, { signal });
      if (isCut() || random.float() < this.breakRate || target === undefined || target.crashed.signal.aborted)
        throw unreachable(site);
      return target;
    };
    const running = await travel('request');
    const isLate = this.#happens(this.lateRate);
    if (isLate || this.#happens(this.duplicateRate))
      this.#deliverStray(call).catch((bug: unknown) => this.strayBugs.push(bug));
    if (isLate) throw unreachable(site);
    const handler = this.#handlerOf(running, call);
    const answer = handler.answer(call.from, call.request, { signal })[Symbol.asyncIterator]();
    for (;;) {
      const next = await nextPiece(answer, running, signal).catch(async (error: unknown) => {
        throwIfAborted(signal);
        await travel('answer');
        throw fromWire(toWire(error));
      });
      if (next.done === true) return;
      if (call.isForBlocks && Number.isFinite(this.bytesPerSecond))
        await clock.sleep((1000 * blockBytesOf(next.value)) / this.bytesPerSecond, { signal });
      const sharedMs = call.isForBlocks ? (1000 * blockBytesOf(next.value)) / this.sharedBytesPerSecond : 0;
      if (sharedMs > 0) await this.#mutex.use(1, () => this.#clock.sleep(sharedMs, { signal }), { signal });
      await travel('answer');
      if (next.value.byteLength > 0) yield call.isForBlocks ? this.#carryBlocks(next.value) : next.value;
    }
  }

  /** The handler runs for a moment before it learns that nobody waits for its answer. */
  async #deliverStray(call: Call): Promise<void> {
    await this.#clock.sleep(this.#random.integer(pick(this.#random, [100, 3_000, maxLateMs])));
    const running = this.#sites.get(call.site)?.running;
    if (running === undefined || !this.accepts(call.site, call.from)) return;
    this.strayRequests += 1;
    using limit = deadline(running.clock, 1_000, 'a stray request');
    const answer = this.#handlerOf(running, call).answer(call.from, call.request, { signal: limit.signal });
    await Array.fromAsync(answer).catch(throwIfBug);
  }

  #handlerOf({ nodes, methods }: Running, { from, site, method, isForBlocks }: Call): PeerMethod {
    if (!this.accepts(site, from))
      throw new CopysetError('site.refused', `Site ${site} does not accept site ${from.name}`);
    const node = pick(this.#random, nodes);
    const served = isForBlocks ? node.blockMethods.map(inOnePiece) : [...node.methods, ...methods];
    const handler = served.find(({ name }) => name === method);
    if (handler === undefined)
      throw new CopysetError('site.refused', `Site ${site} does not know the call "${method}"`);
    return handler;
  }

  #happens(rate: number): boolean {
    return rate > 0 && this.#random.float() < rate;
  }

  #carryBlocks(piece: Uint8Array): Uint8Array {
    this.blockBytes += blockBytesOf(piece);
    if (this.#random.float() >= this.flipRate) return piece;
    const changed = Uint8Array.from(piece);
    changed[piece.byteLength - 1] = (piece.at(-1) as number) ^ 1;
    return changed;
  }
}

/** The head of an answer does not count, because the blocks of a simulation are tiny. */
function blockBytesOf(answer: Uint8Array): number {
  return answer.byteLength - firstBodyAt;
}

function inOnePiece(method: BlockMethod): PeerMethod {
  return {
    name: method.name,
    async *answer(peer, request, { signal }) {
      yield await answerOf(method, peer, request, { signal });
    },
  };
}

function unreachable(site: string): CopysetError {
  return new CopysetError('site.unreachable', `site ${site} does not answer`);
}

/** Rejects if the caller gives up or the site crashes before the next piece of the answer is ready. */
function nextPiece(answer: AsyncIterator<Uint8Array>, { crashed }: Running, signal: AbortSignal | undefined) {
  return raceAbort(raceAbort(answer.next(), crashed.signal), signal);
}
