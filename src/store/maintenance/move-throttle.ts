/** Limits the moves of all buckets into a class together, because their rules all come due at midnight. */
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { MiB } from '../../base/units.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import type { ObjectContext } from '../object/context.ts';

/** The blocks that move at once have this many bytes together. A small block counts as `minBytes`. */
const maxBytes = 32 * MiB;
const minBytes = MiB;
/** No data is at risk while a move lasts, so it gives way to clients more than a repair does. */
const restPerWork = 3;
const maxRestMs = 1_000;

class MoveThrottle {
  readonly #context: ObjectContext;
  /** Each class has its own limit, so that a slow destination holds up no move to another. */
  readonly #permits = new Map<ClassId, Semaphore>();
  #ownBytes = 0;
  #busyUntilMs = Number.NEGATIVE_INFINITY;

  constructor(context: ObjectContext) {
    this.#context = context;
  }

  /**
   * Runs the work for a block, and then rests if clients are served, so that fewer blocks compete with their requests.
   * Clients show by the memory that is in use beyond that of the moves.
   */
  async run(
    { classId, bytes }: { classId: ClassId; bytes: number },
    work: () => Promise<void>,
    call: CallOptions,
  ): Promise<void> {
    const { clock, memory } = this.#context;
    // Each bucket has only a few workers, which bounds the waiters.
    const create = () => new Semaphore('blocks that move', maxBytes, Number.POSITIVE_INFINITY);
    const permits = this.#permits.getOrInsertComputed(classId, create);
    using _permit = await permits.acquire(Math.min(maxBytes, Math.max(minBytes, bytes)), call);
    const startMs = clock.monotonicMs();
    this.#ownBytes += bytes;
    await work().finally(() => {
      this.#ownBytes -= bytes;
    });
    const nowMs = clock.monotonicMs();
    if (memory.inUse > this.#ownBytes) this.#busyUntilMs = nowMs + maxRestMs;
    const restMs = nowMs < this.#busyUntilMs ? Math.min(maxRestMs, restPerWork * (nowMs - startMs)) : 0;
    if (restMs >= 1) await clock.sleep(restMs, call);
  }
}

export const throttleOf = memoize((context: ObjectContext) => new MoveThrottle(context));
