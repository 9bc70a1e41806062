/**
 * Works through the backlog of a target, many keys at a time, and decides what a failure means:
 *
 * - If a trial write fails too, the whole target is in trouble. It is opened again after a pause, with the credentials
 *   that its file has then.
 * - If the target is full, writes pause, but deletes go on.
 * - Otherwise the failure belongs to the object. After a few attempts it is set aside, so that it delays no other one.
 */

import { LinkedAbort, throwIfAborted } from '../../base/async/abort.ts';
import { InFlight } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { type CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { isSourceChanged } from '../../clients/transfer/source.ts';
import { lastFilesAround } from '../../contracts/checkpoints/last-files/names.ts';
import { RecentConfirmation } from '../../store/catalog/stored.ts';
import type { Backlog, Due } from './backlog.ts';
import type { TargetDependencies } from './dependencies.ts';
import type { Destination } from './destination.ts';
import { openDestination } from './destinations/open-destination.ts';
import { type CopyContext, type CopyFailure, KeyCopy } from './key-copy.ts';
import { findSkipReason } from './last-files.ts';
import type { LeftoverSearch, SearchContext } from './leftovers.ts';
import type { TargetProgress } from './records.ts';

export type Trouble = Pick<TargetProgress, 'trouble' | 'problem'>;

type Context = TargetDependencies &
  Pick<CopyContext, 'target' | 'ledger' | 'bandwidth'> & {
    readonly leftovers: LeftoverSearch;
    readonly currentBucket: () => CopyContext['bucket'];
    /**
     * Called if the target's bucket does not exist. One that is created later under its name has none of the copies.
     */
    readonly onMissing: () => void;
  };
type Again = Parameters<Backlog['finish']>[1];

const parallelKeys = 16;
/** A file system that hangs blocks one thread for each call, and the volumes need those threads, too. */
export const parallelSystemCalls = 4;
const maxFailures = 3;
const firstPauseMs = 250;
const maxPauseMs = 10_000;
/** An object that does not fit may have been sent almost completely, so it waits longer. */
const maxUnfitPauseMs = 60_000;
/** A waiting last file is checked again after this time, because the file for which it waits may keep changing. */
const maxWaitMs = 60_000;
/** Only the last files of the nearest folders are withdrawn, because a key may have 500 folders. */
const maxWithdrawn = 64;
const idleCheckMs = 30_000;

export class Copier {
  readonly #context: Context;
  readonly #backlog: Backlog;
  readonly #systemCalls = new Semaphore('calls of a file system', parallelSystemCalls, Number.POSITIVE_INFINITY);
  #outage: Trouble | undefined;
  #outages = 0;
  #failedListing: Trouble | undefined;
  /** The keys for which the target had no space, with the error messages. */
  readonly #unfit = new Map<string, string>();
  /** The end of the latest work on each key that is in use. */
  readonly #latestWork = new Map<string, Promise<unknown>>();
  #full = { pauses: 0, untilMs: 0 };
  #wakeUp = Promise.withResolvers<void>();

  constructor(context: Context, backlog: Backlog, outage: Trouble | undefined) {
    this.#context = context;
    this.#backlog = backlog;
    this.#outage = outage;
  }

  get trouble(): Trouble | undefined {
    const [problem] = this.#unfit.values();
    return this.#outage ?? (problem === undefined ? this.#failedListing : { trouble: 'full', problem });
  }

  /** Call this when keys were added, and a few times each second. */
  wake(): void {
    this.#wakeUp.resolve();
  }

  /** Rejects when the signal aborts. */
  async run(signal: AbortSignal): Promise<never> {
    for (;;) {
      using session = new LinkedAbort(signal);
      const error = toCopysetError(await this.#runSession(session).catch((thrown: unknown) => thrown));
      throwIfAborted(signal);
      throwIfBug(error);
      this.#outage = troubleOf(error);
      if (error.code === 'not_found') this.#context.onMissing();
      await this.#context.clock.sleep(pauseAfter(this.#outages++, maxPauseMs), { signal });
    }
  }

  /** Uses one connection to the target, until the target fails. */
  async #runSession(session: LinkedAbort): Promise<never> {
    const { clock, target } = this.#context;
    const { signal } = session;
    using destination = await openDestination(this.#context, target, { signal, systemCalls: this.#systemCalls });
    await destination.begin();
    await checkWritable(destination);
    this.#outage = undefined;
    signal.addEventListener('abort', () => this.wake(), { once: true });
    const context = { ...this.#context, destination, signal, confirmation: new RecentConfirmation(this.#context) };
    const running = new InFlight();
    void running.track(this.#searchLeftovers(context).catch((error: unknown) => session.abort(error)));
    try {
      for (let checkedMs = clock.monotonicMs(); !signal.aborted; await this.#wakeUp.promise) {
        this.#wakeUp = Promise.withResolvers();
        for (let next = this.#take(); next !== undefined; next = this.#take())
          void running.track(this.#work({ ...context, bucket: context.currentBucket() }, next.key, next.due, session));
        if (clock.monotonicMs() - checkedMs < idleCheckMs) continue;
        if (this.#backlog.runningCount === 0) await destination.checkReachable();
        checkedMs = clock.monotonicMs();
      }
    } catch (error) {
      session.abort(error);
    }
    await running.settled();
    throw signal.reason;
  }

  /** A failed listing must not end the session, because a copy that takes longer than it would never finish. */
  async #searchLeftovers(context: SearchContext): Promise<void> {
    const { leftovers, clock } = this.#context;
    for (let failures = 0; leftovers.isPending; failures++) {
      try {
        await leftovers.run(context);
      } catch (error) {
        throwIfAborted(context.signal);
        throwIfBug(error);
        const problem = `its objects cannot be listed (${toCopysetError(error).message})`;
        this.#failedListing = { trouble: 'unreachable', problem };
        await clock.sleep(pauseAfter(failures, maxPauseMs), context);
      }
    }
    this.#failedListing = undefined;
  }

  #take() {
    if (this.#backlog.runningCount >= parallelKeys) return undefined;
    const nowMs = this.#context.clock.monotonicMs();
    const isFull = nowMs < this.#full.untilMs;
    return this.#backlog.take(({ notBeforeMs = 0, bytes, waits }) => {
      const isWaiting = waits !== undefined && nowMs < waits.untilMs && this.#backlog.has(waits.key);
      return nowMs >= notBeforeMs && !isWaiting && !(isFull && bytes > 0);
    });
  }

  /** The ledger allows one caller for each key, and the copy of a file also works on the last files around it. */
  async #exclusively<T>(key: string, work: () => Promise<T>): Promise<T> {
    const running = this.#latestWork.get(key)?.then(work, work) ?? work();
    this.#latestWork.set(key, running);
    try {
      return await running;
    } finally {
      if (this.#latestWork.get(key) === running) this.#latestWork.delete(key);
    }
  }

  async #withdrawLastFiles(context: CopyContext, lostKey: string): Promise<void> {
    if (!context.target.deletes) return;
    const keys = lastFilesAround(lostKey)
      .filter((key) => key.startsWith(context.target.prefix))
      .slice(-maxWithdrawn);
    // Few of these keys exist. Only a target that has moved can have one of which nothing is known yet.
    const mayExist = async (key: string) => {
      const { copy, retry } = await context.ledger.read(key);
      return (copy ?? retry) !== undefined || this.#backlog.has(key) || this.#context.leftovers.isPending;
    };
    const found = await Promise.all(keys.map(mayExist));
    for (const key of keys.filter((_, at) => found[at]))
      await this.#exclusively(key, async () => (await KeyCopy.open(context, key)).withdraw());
  }

  async #work(context: CopyContext, key: string, due: Due, session: LinkedAbort): Promise<void> {
    let again: Again = {};
    try {
      again = await this.#exclusively(key, () => this.#attempt(context, key, due));
    } catch (error) {
      session.abort(error);
    }
    if (again === undefined) this.#unfit.delete(key);
    this.#backlog.finish(key, again);
    this.wake();
  }

  /** Resolves with undefined if the key is finished, and rejects if the target is in trouble. */
  async #attempt(context: CopyContext, key: string, due: Due): Promise<Again> {
    const copy = await KeyCopy.open(context, key);
    let failure: CopyFailure | undefined;
    try {
      const isLogged = Number.isFinite(due.revision);
      const { triedAtMs = context.clock.wallMs() } = due;
      const skipReason = await copy.run({
        isLoggedDelete: isLogged && due.bytes === 0,
        findSkipReason: (file) =>
          findSkipReason({ ...context, backlog: this.#backlog, triedAtMs, asksTarget: !isLogged }, file),
        beforeLoss: () => this.#withdrawLastFiles(context, key),
      });
      if (skipReason !== undefined && 'waitsFor' in skipReason) {
        const nowMs = context.clock.monotonicMs();
        const { waitsFor } = skipReason;
        const waits = waitsFor === undefined ? undefined : { key: waitsFor, untilMs: nowMs + maxWaitMs };
        return { notBeforeMs: nowMs + firstPauseMs, waits, triedAtMs };
      }
      failure = skipReason;
      this.#outages = 0;
      if (failure === undefined && due.bytes > 0) this.#full = { pauses: 0, untilMs: 0 };
    } catch (thrown) {
      throwIfAborted(context.signal);
      throwIfBug(thrown);
      const error = toCopysetError(thrown);
      const [nowMs, failures] = [context.clock.monotonicMs(), (due.failures ?? 0) + 1];
      if (isSourceChanged(error)) return { notBeforeMs: nowMs + firstPauseMs };
      if (error.code === 'disk.full') {
        this.#noteFull(key, error, nowMs);
        return { failures, notBeforeMs: nowMs + pauseAfter(failures, maxUnfitPauseMs) };
      }
      await checkWritable(context.destination);
      if (failures < maxFailures) return { failures, notBeforeMs: nowMs + pauseAfter(failures, maxPauseMs) };
      failure = { problem: error.message };
    }
    if (failure !== undefined) await copy.setAside(failure, due.sinceMs);
    return undefined;
  }

  #noteFull(key: string, { message }: CopysetError, nowMs: number): void {
    this.#unfit.set(key, message);
    const { pauses, untilMs } = this.#full;
    if (nowMs >= untilMs) this.#full = { pauses: pauses + 1, untilMs: nowMs + pauseAfter(pauses, maxPauseMs) };
  }
}

/** A full target passes this check, because deletes can still help it. */
async function checkWritable(destination: Destination): Promise<void> {
  await destination.checkWritable().catch((error: unknown) => {
    if (!isCopysetError(error, 'disk.full')) throw error;
  });
}

function troubleOf({ code, message, details }: CopysetError): Trouble {
  if (code === 'disk.full') return { trouble: 'full', problem: message };
  // A service that knows the key and forbids the request says so. Other denials mean that the key is wrong.
  const isForbidden = code === 'access.denied' && (details.status === undefined || details.s3 === 'AccessDenied');
  const isReadOnly = code === 'read_only' || isForbidden || details.hdfs === 'AccessControlException';
  return { trouble: isReadOnly ? 'read-only' : 'unreachable', problem: message };
}

function pauseAfter(failures: number, maxMs: number): number {
  return Math.min(maxMs, firstPauseMs * 2 ** failures);
}
