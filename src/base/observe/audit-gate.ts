/**
 * Holds back the changes whose queue in the audit log is full. Each data thread has a copy of the main thread's gate.
 */
import { type CallOptions, raceAbort } from '../async/abort.ts';
import type { Clock } from '../clock.ts';
import { CopysetError } from '../errors.ts';

/** Callers at other sites give up after 30 seconds of silence. */
const maxWaitMs = 20_000;

type Watcher = (queue: string, isFull: boolean) => void;

export class AuditGate {
  readonly #clock: Clock;
  /** The full queues with their waiters. The limits on running requests bound those. */
  readonly #full = new Map<string, Set<() => void>>();
  readonly #watchers = new Set<Watcher>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  set(queue: string, isFull: boolean): void {
    if (isFull === this.#full.has(queue)) return;
    for (const wake of this.#full.get(queue) ?? []) wake();
    if (isFull) this.#full.set(queue, new Set());
    else this.#full.delete(queue);
    for (const watcher of this.#watchers) watcher(queue, isFull);
  }

  /** Reports the queues that are full now, and each change until the returned function is called. */
  watch(watcher: Watcher): () => void {
    for (const queue of this.#full.keys()) watcher(queue, true);
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  /** See `AuditLog.awaitCapacity`. */
  awaitCapacity(queue: string, call: CallOptions = {}): Promise<void> | undefined {
    const waiters = this.#full.get(queue);
    return waiters && this.#wait(waiters, call);
  }

  async #wait(waiters: Set<() => void>, { signal }: CallOptions): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const cancel = this.#clock.timer(maxWaitMs, () => {
      const message = "This change must be audited, but the server's log is not being read";
      const details = { what: 'audit', hint: '`copyset status` says what to repair' };
      reject(new CopysetError('busy', message, { details }));
    });
    waiters.add(resolve);
    try {
      await raceAbort(promise, signal);
    } finally {
      cancel();
      waiters.delete(resolve);
    }
  }
}
