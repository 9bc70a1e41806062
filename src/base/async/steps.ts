/**
 * Divides long work into steps of about a millisecond, which are scheduled fairly among teams (thread-time.ts). The
 * thread also renews the node's lease and answers requests, and it can do neither while a loop runs, even if that loop
 * awaits promises that are already resolved.
 */
import { type Clock, systemClock } from '../clock.ts';
import { perThread } from '../collections/per-thread.ts';
import { TeamSemaphore } from '../teams/team-semaphore.ts';
import { type threadTime, threadTimeOf } from '../teams/thread-time.ts';
import { type CallOptions, throwIfAborted } from './abort.ts';
import { type Computation, joining, mapping } from './computation.ts';

/**
 * Write `if (steps.isPauseDue()) await steps.pause(call)` directly before each piece of work. With another `await` in
 * between, many callers could pass the check before the first has used any time. A pause lasts as long as the team's
 * queue, so hold nothing meanwhile that other teams need.
 */
export class Steps {
  readonly #time: typeof threadTime;
  readonly #isLong: boolean;

  /**
   * Code that runs in simulations must pass its clock. No pause is due while that clock stands still. Work that
   * `isLong` is part of a large transfer, and gives way to the small requests of its own team, too.
   */
  constructor(clock: Pick<Clock, 'monotonicMs'> = systemClock, { isLong = false } = {}) {
    this.#isLong = isLong;
    this.#time = threadTimeOf(clock);
    this.#time.measure();
  }

  /** This reads the clock, so a tight loop should ask only every few hundred iterations. */
  isPauseDue(): boolean {
    return this.#time.isPauseDue(this.#isLong);
  }

  /** Lets other work run, and begins the next step. Rejects if the signal has aborted by then. */
  async pause({ signal }: CallOptions = {}): Promise<void> {
    await this.#time.nextStep({ isLong: this.#isLong });
    throwIfAborted(signal);
  }
}

/** A half-built result takes memory, so a team finishes two long computations before it continues with others. */
const longComputations = perThread(
  () =>
    new TeamSemaphore('long computations', {
      capacity: Number.POSITIVE_INFINITY,
      capacityOfTeam: 2,
      maxWaitersOfTeam: 4096,
    }),
);
const pausesOfLongComputation = 3;

/** Runs a computation that yields wherever it may pause, and resolves with its result. It uses the real clock. */
export async function computeInSteps<T>(computation: Iterator<unknown, T>, { signal }: CallOptions = {}): Promise<T> {
  const steps = new Steps();
  using held = new DisposableStack();
  for (let pauses = 0; ;) {
    if (steps.isPauseDue()) {
      if (++pauses === pausesOfLongComputation) held.use(await longComputations().acquire(1, { signal }));
      await steps.pause({ signal });
    }
    const next = computation.next();
    if (next.done === true) return next.value;
  }
}

/** Works like `map`, as a computation in steps. */
export function mapInSteps<T, R>(items: Iterable<T>, convert: (item: T) => R): Promise<R[]> {
  return computeInSteps(mapping(items, convert));
}

/** Calls `visit` for each item, in steps. Other code may change the collection during a pause. */
export async function eachInSteps<T>(
  clock: Pick<Clock, 'monotonicMs'>,
  items: Iterable<T>,
  visit: (item: T) => void,
  call: CallOptions = {},
): Promise<void> {
  const steps = new Steps(clock);
  let count = 0;
  for (const item of items) {
    visit(item);
    if (++count % 256 === 0 && steps.isPauseDue()) await steps.pause(call);
  }
}

const charactersPerYield = 16 * 1024;

/** Joins texts, and encodes them as UTF-8. */
export function encodeInSteps(texts: Iterable<string>, call: CallOptions = {}): Promise<Uint8Array> {
  return computeInSteps(encoding(texts), call);
}

function* encoding(texts: Iterable<string>): Computation<Uint8Array> {
  const pieces: Uint8Array[] = [];
  let pending = '';
  for (const text of texts) {
    pending += text;
    if (pending.length < charactersPerYield) continue;
    pieces.push(Buffer.from(pending));
    pending = '';
    yield;
  }
  pieces.push(Buffer.from(pending));
  return yield* joining(pieces);
}
