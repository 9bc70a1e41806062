/**
 * Limits the time that the input of one connection takes in an iteration of the event loop. Node would read up to 2 MiB
 * from each socket in an iteration, and the client chooses what those bytes cost. So the time is measured and charged
 * to a team. A connection that has used up its budget is not read until that team's next step. See
 * docs/design/overload.md.
 */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { copyOf } from '../bytes.ts';
import type { Clock } from '../clock.ts';
import { freeIfWhole } from '../memory/block-memory.ts';
import { bufferLittle, holdReads } from '../node-internals/socket-handle.ts';
import { runForTeam, unidentified } from '../teams/current-team.ts';
import { type threadTime, threadTimeOf } from '../teams/thread-time.ts';
import { KiB, MiB } from '../units.ts';

/**
 * The small budget applies once the iteration's allowance is used up, unless the connection has waited for a step.
 * Stopping a connection costs CPU time, so an undisturbed team gets enough for all that Node reads in an iteration.
 */
const budgetMs = { undisturbed: 5, full: 1, small: 0.25 };
/** A request with at least this large a body gains little from short iterations. */
const largeBodyBytes = MiB;
/** This many bytes take about as long as the small budget, if they have the costliest framing. */
const smallSliceBytes = 4 * KiB;

type Stopwatch = Pick<Clock, 'monotonicMs'>;

export class ReadBudget {
  /** The budget whose input the thread has handled last. */
  static #latest: ReadBudget | undefined;
  /** Is called when the budget has just been used up. */
  onUsedUp: (() => void) | undefined;
  /** Is called in the step that renews the budget. */
  onRenewed: (() => void) | undefined;
  readonly #time: typeof threadTime;
  #socket: Socket | undefined;
  #team = unidentified;
  #iteration = -1;
  #usedMs = 0;
  #hadStep = false;
  /**
   * Whether the running request has used up a budget. Such requests share an iteration's time, so that iterations stay
   * short.
   */
  #isLong = false;
  #chargedAtMs = 0;
  #renewal: PromiseWithResolvers<void> | undefined;
  #releaseReads: (() => void) | undefined;

  constructor(clock: Stopwatch) {
    this.#time = threadTimeOf(clock);
  }

  /** Call this when HTTP begins. The socket's owner reports its reads with `noteInput`. */
  limit(socket: Socket): void {
    this.#socket = socket;
    // A client can update its TLS keys without end, and only this event reveals that.
    socket.on('keylog', () => this.noteInput());
  }

  /** While the budget is used up, this promise resolves when it is renewed. */
  get renewal(): Promise<void> | undefined {
    return this.#renewal?.promise;
  }

  /** How many bytes may be decoded before the next call of `noteInput`. */
  get sliceBytes(): number {
    if (this.#renewal !== undefined) return 0;
    return this.#isFull ? Number.POSITIVE_INFINITY : smallSliceBytes;
  }

  /** Call this when a request begins, with the size that it declares for its body. */
  noteRequest(bodyBytes: number): void {
    if (!(bodyBytes >= largeBodyBytes)) this.#time.noteSmallRequest();
  }

  /** Call this when the sender of a request is verified. The connection then need not wait behind strangers. */
  chargeTo(team: string): void {
    this.#team = team;
    if (this.#renewal !== undefined) void this.#renewInStep(this.#renewal, { isLong: false });
  }

  /** Call this when the request has ended. Behind a proxy, the next one may be another team's. */
  forgetTeam(): void {
    this.#team = unidentified;
    this.#isLong = false;
  }

  /**
   * Call this before and after each piece of work on the input. Node finishes one socket before it reads the next, so
   * all time between two calls in a row is charged. That includes decryption, and promises that the input has resolved.
   */
  noteInput(): void {
    const isInRow = ReadBudget.#latest === this && this.#iteration === this.#time.iteration();
    if (this.#iteration !== this.#time.iteration()) this.#begin({ hadStep: false });
    ReadBudget.#latest = this;
    const sinceMs = isInRow ? this.#chargedAtMs : undefined;
    this.#chargedAtMs = this.#time.chargeSince(this.#team, sinceMs);
    if (sinceMs !== undefined) this.#usedMs += this.#chargedAtMs - sinceMs;
    if (this.#renewal !== undefined || this.#usedMs < budgetMs.small) return;
    const fullMs = this.#time.isUndisturbed(this.#team) ? budgetMs.undisturbed : budgetMs.full;
    if (this.#usedMs >= fullMs || !this.#isFull) this.#stop();
  }

  /** Charges work on input that was read earlier. */
  spend(work: () => void): void {
    ReadBudget.#latest = undefined;
    this.noteInput();
    work();
    this.noteInput();
    ReadBudget.#latest = undefined;
  }

  get #isFull(): boolean {
    return this.#hadStep || this.#time.hasAllowance(this.#team, { isLong: this.#isLong });
  }

  #begin({ hadStep }: { readonly hadStep: boolean }): void {
    this.#iteration = this.#time.iteration();
    this.#usedMs = 0;
    this.#hadStep = hadStep;
  }

  #stop(): void {
    this.#isLong = true;
    this.#renewal = Promise.withResolvers();
    this.#releaseReads = this.#socket && holdReads(this.#socket);
    // The team's small requests must not wait behind its uploads.
    void this.#renewInStep(this.#renewal, { isLong: true });
    this.onUsedUp?.();
  }

  async #renewInStep(renewal: PromiseWithResolvers<void>, work: { readonly isLong: boolean }): Promise<void> {
    await runForTeam(this.#team, () => this.#time.nextStep(work));
    if (this.#renewal !== renewal) return;
    this.#renewal = undefined;
    ReadBudget.#latest = undefined;
    // The socket is read only after the steps. Without this, they would renew all budgets at once.
    if (this.#socket?.destroyed !== true) this.#time.shortenSteps(Math.max(budgetMs.full, this.#usedMs));
    this.#begin({ hadStep: true });
    this.#releaseReads?.();
    renewal.resolve();
    this.onRenewed?.();
  }
}

const httpBudgets = new WeakMap<Socket, ReadBudget>();

/** Returns the budget of a socket of node:http. The first call begins to enforce it, so make that call at once. */
export function httpBudgetOf(socket: Socket, clock: Stopwatch): ReadBudget {
  const known = httpBudgets.get(socket);
  if (known !== undefined) return known;
  const budget = new ReadBudget(clock);
  httpBudgets.set(socket, budget);
  budget.limit(socket);
  bufferLittle(socket);
  // With these listeners, node:http parses in its own listener between them, and no longer in native code.
  socket.prependListener('data', () => budget.noteInput());
  socket.on('data', (bytes: Buffer) => {
    // The parser has copied the body. The garbage collector would take much longer to free the read.
    freeIfWhole(bytes);
    budget.noteInput();
  });
  return budget;
}

/**
 * node:http queues a buffer for each chunk, so one read of tiny chunks would take megabytes until somebody wants the
 * body. This function joins the tiny pieces of each read before they are queued.
 */
export function joinTinyPieces(request: IncomingMessage): void {
  const push = request.push.bind(request);
  const tiny: Buffer[] = [];
  // A piece in the pool of `Buffer` would keep all of that alive.
  const flush = () => tiny.length > 0 && push(copyOf(Buffer.concat(tiny.splice(0))));
  request.push = (piece: Buffer | null) => {
    if (piece === null || piece.byteLength >= KiB) {
      flush();
      return push(piece);
    }
    if (tiny.push(piece) === 1) process.nextTick(flush);
    return request.readableLength < request.readableHighWaterMark;
  };
}
