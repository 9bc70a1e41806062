/**
 * Recognizes a catalog that was restored from an old copy. Such a catalog does not know the newer objects, so garbage
 * collection would delete their blocks. Nothing in the catalog reveals the restore, but the volumes do:
 *
 * 1. Soon after a process has changed objects or settings, or emptied the trash, it adds a *mark* to the catalog.
 * 2. Every process copies the newest mark to the volumes that it has open.
 * 3. A catalog is old if it lacks the mark of a volume or of this process, or if its revision has gone back.
 * 4. The process that notices this records the missing mark in the catalog. From then on, no process deletes a block or
 *    changes the mark of a volume. So the current catalog still works, and the evidence survives restarts.
 * 5. If the operator accepts the old catalog, the missing marks become part of its history.
 *
 * A volume issues no delete token before its own mark was found in the catalog. The last second of commits has no mark
 * yet, so the checks also count the restarts of the database. See docs/design/catalog-damage.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { type Clock, deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { type BackgroundJob, type JobRules, type JobRunner, Rest } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Random } from '../../base/random.ts';
import { newId } from '../../contracts/storage/ids.ts';
import {
  acceptMissingMarks,
  addMark,
  hasMark,
  missingMark,
  needsMark,
  readMissingMarks,
  readNewestMark,
} from '../catalog/history.ts';
import type { HistoryMark } from '../catalog/records/history-mark.ts';
import { type Kv, type Revision, withCommit } from '../kv/kv.ts';
import { untilAnswered } from '../kv/retried-reads.ts';
import type { HistoryGuard } from '../object/collect/collector.ts';
import type { Volume } from '../volume/volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { VolumeMark } from './volume-marks.ts';

type HistoryOptions = {
  readonly runner: JobRunner;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
};

/** The pause between marks. With journals it can be longer, because they bring an old database up to date. */
const pausesMs = { database: 1_000, journals: 10_000 };
/** After a quiet time, this many changes in a database are marked at once, without a pause. */
const marksAtOnce = 10;
/** How long a start, a stop or the closing of a volume waits for marks. */
const waitMs = 2_000;
const maxWaitingChecks = 10_000;

export class CatalogHistory implements HistoryGuard {
  readonly #options: HistoryOptions;
  readonly #volumes = new Set<VolumeMark>();
  readonly #checks = new Semaphore('checks of the catalog', 1, maxWaitingChecks);
  #opened: Kv | undefined;
  #hasJournals = false;
  #job: BackgroundJob | undefined;
  /** The last mark that this process has added. */
  #own: HistoryMark | undefined;
  /** False if the next mark needs a new writer id, because the catalog may not have `#own` as that writer's newest. */
  #canContinue = false;
  #isChanged = false;
  /** The time at which the marks made so far would have been made at their usual pace. */
  #marksPaidMs = 0;
  /** The revision of the last commit of this process that needs a mark. */
  #floor: Revision = 0;
  /** Stands for lost commits that had no mark yet, until it is recorded as missing. */
  #unmarked: HistoryMark | undefined;
  #missing: readonly HistoryMark[] = [];
  /** The number of checks that have found the catalog old. */
  #alarms = 0;
  /** The restarts of the database up to the last check. */
  #restarts = 0;
  /** The newest mark of all processes, as the last round has read it. */
  #newest: HistoryMark | undefined;

  /** Create this before the volumes are opened. */
  constructor(options: HistoryOptions) {
    this.#options = options;
  }

  /** The marks that the catalog lacked at the last check. */
  get missing(): readonly HistoryMark[] {
    return this.#missing;
  }

  get isOld(): boolean {
    return this.#missing.length > 0 || this.#unmarked !== undefined;
  }

  get possibleLosses(): number {
    return this.#alarms + this.#restarts;
  }

  /** Returns the volume with a guard against deletes. Every volume that this process opens must pass through here. */
  watch(volume: Volume): Volume {
    if (volume.markFile === undefined) return volume;
    const state = new VolumeMark(volume, volume.markFile, this.#options);
    this.#volumes.add(state);
    void state.read().then(() => this.#job?.wake());
    return wrapVolume(volume, {
      deleteToken: async (options = {}) => {
        await state.read();
        if (!state.isVerified || this.isOld) await this.check(options);
        if (!state.isVerified || this.isOld) throw refusal();
        return volume.deleteToken(options);
      },
      close: async (options) => {
        this.#volumes.delete(state);
        await state.settle(waitMs);
        await volume.close(options);
      },
    });
  }

  /** Makes the first check and starts writing marks. */
  async start(
    { kv, hasJournals }: { readonly kv: Kv; readonly hasJournals: boolean },
    call: CallOptions,
  ): Promise<void> {
    const { clock, runner } = this.#options;
    this.#opened = kv;
    this.#hasJournals = hasJournals;
    await settlesWithin(Promise.all([...this.#volumes].map((each) => each.read())), waitMs, { clock, ...call });
    await this.check(call).catch(throwIfBug); // The job repeats the check, and nothing is deleted without one.
    const pauseMs = hasJournals ? pausesMs.journals : pausesMs.database;
    const rules: JobRules = { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true };
    this.#job = runner.every('catalog marks', rules, async (each) => {
      const before = this.#newest;
      await this.round(each);
      if (this.isOld) return undefined;
      for (const { failure } of this.#volumes) if (failure !== undefined) throw failure;
      // Only then was the check made on a catalog with this newest mark.
      if (before === undefined || !isSameMark(before, this.#newest)) return undefined;
      return new Rest((call) => this.#isUnchanged(before, call));
    });
  }

  /** Returns the view of the catalog through which all commits after `start` must go. */
  track(kv: Kv): Kv {
    return withCommit(kv, async (commit, options) => {
      const floor = this.#floor;
      try {
        const result = await kv.commit(commit, options);
        // A commit with a put gets a new revision, so the catalog was at least one revision lower before.
        if (result.committed && commit.put?.[0] !== undefined) this.#compareRevision(result.revision - 1, floor);
        if (result.committed && !this.isOld && needsMark(commit)) this.#floor = Math.max(this.#floor, result.revision);
        return result;
      } finally {
        if (needsMark(commit)) this.#noteChange({ isUrgent: !this.#hasJournals });
      }
    });
  }

  /** Leaves a last mark. Call this when nothing else writes any more, before the volumes are closed. */
  async stop(): Promise<void> {
    await this.#job?.stop();
    await Promise.all([...this.#volumes].map((each) => each.settle(waitMs)));
    using limit = deadline(this.#options.clock, waitMs, 'the last mark of the catalog');
    await this.round(limit).catch(throwIfBug); // Without the last mark, this stop is like a crash.
  }

  /** Steps 1 to 4. It does not wait for the volumes. */
  async round(call: CallOptions = {}): Promise<void> {
    for (const volume of this.#volumes) void volume.read();
    if ((await this.check(call)).length > 0) return;
    if (this.#isChanged) await this.#addMark(call);
    // These volumes were verified before the newest mark is read, so that mark cannot be older than theirs.
    const verified = [...this.#volumes].filter(({ isVerified }) => isVerified);
    const newest = await readNewestMark(this.#kv, call);
    this.#newest = newest;
    if (newest === undefined || !verified.some((each) => each.isBehind(newest))) return;
    // The database may have been replaced since the first check, and its newest mark would then erase the evidence.
    if ((await this.check(call)).length > 0) return;
    for (const each of verified) if (this.#volumes.has(each) && each.isBehind(newest)) void each.write(newest);
  }

  /** Steps 3 and 4. Returns the marks that the catalog lacks, which are none unless it is old. */
  check(call: CallOptions = {}): Promise<readonly HistoryMark[]> {
    return this.#checks.use(1, () => this.#check(call), call);
  }

  async guardPass(call: CallOptions): Promise<(call: CallOptions) => Promise<void>> {
    const alarms = this.#alarms;
    const confirm = async (options: CallOptions) => {
      await untilAnswered(() => this.check(options), this.#options.clock, options);
      // A pass that has read from an old catalog must end, even if the current catalog is back by now.
      if (this.#alarms !== alarms) throw refusal();
    };
    await confirm(call);
    return confirm;
  }

  /** Step 5. The volumes then get a new mark, so the catalog that was current before counts as old from now on. */
  async accept(call: CallOptions = {}): Promise<void> {
    await this.check(call);
    await acceptMissingMarks(this.#kv, call);
    this.#isChanged = true;
    await this.check(call);
    this.#job?.wake();
  }

  get #kv(): Kv {
    if (this.#opened === undefined) throw new CopysetError('busy', 'the catalog is not open yet');
    return this.#opened;
  }

  /** A catalog that still has the same newest mark has all the marks that were found in it before. */
  async #isUnchanged(checked: HistoryMark, call: CallOptions): Promise<boolean> {
    const isSettled = (volume: VolumeMark) => volume.isVerified && !volume.isBehind(checked);
    if (this.#isChanged || this.isOld || !this.#volumes.values().every(isSettled)) return false;
    const floor = this.#floor;
    const [recorded, newest] = await Promise.all([readMissingMarks(this.#kv, call), readNewestMark(this.#kv, call)]);
    this.#compareRevision(recorded.revision, floor);
    return recorded.marks.length === 0 && recorded.restarts === this.#restarts && isSameMark(checked, newest);
  }

  async #check(call: CallOptions): Promise<readonly HistoryMark[]> {
    const [kv, floor] = [this.#kv, this.#floor];
    const volumes = [...this.#volumes].filter(({ isRead }) => isRead);
    const seen = newestOfEachWriter([this.#own, ...volumes.map(({ mark }) => mark)]);
    const [recorded, isKnown] = await Promise.all([
      readMissingMarks(kv, call),
      Promise.all(seen.map((mark) => hasMark(kv, mark, call))),
    ]);
    this.#restarts = recorded.restarts;
    this.#compareRevision(recorded.revision, floor);
    const unmarked = this.#unmarked;
    const found = unmarked === undefined ? [] : [unmarked];
    // These marks are read again, because an operator may have accepted them between the two reads.
    for (const mark of seen.filter((_, at) => isKnown[at] !== true)) {
      const isRecorded = recorded.marks.some(({ writer, count }) => writer === mark.writer && count >= mark.count);
      if (!isRecorded && !(await hasMark(kv, mark, call))) found.push(mark);
    }
    this.#setMissing([...recorded.marks, ...found]);
    for (const volume of volumes) volume.isVerified = this.#missing.length === 0;
    for (const mark of found) await kv.commit({ put: [missingMark(mark)], isEssential: true }, call);
    if (this.#unmarked === unmarked) this.#unmarked = undefined;
    return this.#missing;
  }

  #setMissing(missing: readonly HistoryMark[]): void {
    const { log } = this.#options;
    if (missing.length > 0 && this.#missing.length === 0)
      log.error('The catalog is older than the volumes. No blocks are deleted. See `copyset status`.');
    if (missing.length === 0 && this.#missing.length > 0) log.info('The catalog no longer counts as old.');
    this.#missing = missing;
    if (missing.length === 0) return;
    this.#alarms += 1;
    // The revisions of this catalog say nothing about the one that the operator may bring back.
    this.#floor = 0;
  }

  #noteChange({ isUrgent }: { readonly isUrgent: boolean }): void {
    this.#isChanged = true;
    const nowMs = this.#options.clock.monotonicMs();
    if (!isUrgent || this.#marksPaidMs > nowMs + marksAtOnce * pausesMs.database) return;
    this.#marksPaidMs = Math.max(this.#marksPaidMs, nowMs) + pausesMs.database;
    this.#job?.wake();
  }

  /** `floor` is the value of `#floor` before the call that returned `revision`. */
  #compareRevision(revision: Revision, floor: Revision): void {
    if (revision >= floor || this.isOld) return;
    this.#unmarked = this.#markAfter(undefined);
    this.#job?.wake();
  }

  async #addMark(call: CallOptions): Promise<void> {
    const previous = this.#canContinue ? this.#own : undefined;
    const mark = this.#markAfter(previous);
    this.#isChanged = false;
    this.#canContinue = false;
    try {
      if (await addMark(this.#kv, { mark, previous }, call)) {
        this.#own = mark;
        this.#canContinue = true;
      }
    } finally {
      this.#isChanged ||= !this.#canContinue;
    }
  }

  #markAfter(previous: HistoryMark | undefined): HistoryMark {
    const { clock, random } = this.#options;
    const { writer, count } = previous ?? { writer: newId<string>(random), count: 0 };
    return { writer, count: count + 1, atMs: Math.floor(clock.wallMs()) };
  }
}

function isSameMark(left: HistoryMark, right: HistoryMark | undefined): boolean {
  return left.writer === right?.writer && left.count === right.count;
}

function newestOfEachWriter(marks: readonly (HistoryMark | undefined)[]): HistoryMark[] {
  const ascending = marks.filter((mark) => mark !== undefined).sort((left, right) => left.count - right.count);
  return [...new Map(ascending.map((mark) => [mark.writer, mark])).values()];
}

function refusal(): CopysetError {
  return new CopysetError('busy', 'no blocks are deleted while the catalog may be older than the volumes');
}
