/** Renews the claim on one open volume; see volume-claims.ts. A volume that hangs delays no other volume. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { BackgroundJob, JobRunner, Round } from '../../../base/jobs/runner.ts';
import type { Random } from '../../../base/random.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { HistoryMark } from '../../catalog/records/history-mark.ts';
import { addClaim } from '../../catalog/volume-claims.ts';
import type { Kv } from '../../kv/kv.ts';
import { withVolumeTimeout } from '../../replica/volume-registry.ts';
import { isStillReadable } from '../../volume/failures.ts';
import { encodeMark, type MarkFile, markFileName, nameOfMark, readIntactMark } from '../../volume/mark-file.ts';
import type { Volume } from '../../volume/volume.ts';

type ClaimWriterOptions = {
  readonly kv: Kv;
  readonly volume: Volume;
  readonly claimFile: MarkFile;
  readonly markFile: MarkFile;
  /** The pause between two claims while no blocks are written. */
  readonly idlePauseMs: number;
  /** How long a stop waits for the last claim. */
  readonly lastClaimMs: number;
  /** Only the claims on a directory name their holder. */
  readonly holder?: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly runner: JobRunner;
};

const busyPauseMs = 1_000;
/** After a quiet time, this many writes are followed by a claim at once, without a pause. */
const claimsAtOnce = 10;

export class ClaimWriter {
  /** Resolves when the first attempt has ended. A volume is used even if it fails, because reads must go on. */
  readonly started: Promise<void>;
  readonly #options: ClaimWriterOptions;
  readonly #job: BackgroundJob;
  readonly #lock = new Semaphore('claims on a volume', 1, 2);
  /** The last claim, if the catalog certainly has it as the newest of its writer. */
  #last: HistoryMark | undefined;
  /** The mark in the volume's mark file, once that is known. */
  #onVolume: { readonly mark: HistoryMark | undefined } | undefined;
  #dueMs = Number.NEGATIVE_INFINITY;
  /** The time at which the claims made so far would have been made at their usual pace. */
  #paidMs = 0;

  constructor(options: ClaimWriterOptions) {
    const runner = options.runner.group({ subject: { volume: options.volume.id } });
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#options = options;
    this.started = promise;
    const round: Round = ({ signal }) => this.#round({ signal }).finally(resolve);
    this.#job = runner.every(
      'claim on a volume',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: busyPauseMs, isUrgent: true },
      round,
    );
  }

  /** Makes the next claim follow soon, because a copy of the catalog from before this write must not get the volume. */
  noteWrite(): void {
    if (this.#dueMs === Number.NEGATIVE_INFINITY) return;
    this.#dueMs = Number.NEGATIVE_INFINITY;
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#paidMs > nowMs + claimsAtOnce * busyPauseMs) return;
    this.#paidMs = Math.max(this.#paidMs, nowMs) + busyPauseMs;
    this.#job.wake();
  }

  /** Call this after a mark was written to the volume. */
  noteMark(mark: HistoryMark): void {
    this.#onVolume = { mark };
  }

  /** Leaves a last claim and stops. Without that claim, the stop is like a crash. */
  async finish(): Promise<void> {
    using limit = deadline(this.#options.clock, this.#options.lastClaimMs, 'the last claim on a volume');
    await this.#lock.use(1, () => this.#renew(limit), limit).catch(throwIfBug);
    await this.stop();
  }

  stop(): Promise<void> {
    return this.#job.stop();
  }

  async #round(call: CallOptions): Promise<void> {
    const { clock, idlePauseMs } = this.#options;
    if (clock.monotonicMs() < this.#dueMs) return;
    // Rounds begin at whole seconds, so without this margin a late timer would cause the claim to miss its round.
    this.#dueMs = clock.monotonicMs() + idlePauseMs - busyPauseMs / 2;
    try {
      await withVolumeTimeout(clock, call, (limit) => this.#lock.use(1, () => this.#renew(limit), limit));
    } catch (error) {
      if (isCopysetError(error, 'volume.retired')) return;
      this.#dueMs = Number.NEGATIVE_INFINITY;
      if (isCopysetError(error) && isStillReadable(error)) return;
      // The volume monitor reports volumes that are offline or full.
      if (!isCopysetError(error, 'volume.gone', 'volume.locked', 'disk.full', 'timeout')) throw error;
    }
  }

  /** The check keeps a process that has lost the volume from overwriting the claim of the next owner. */
  async #renew(call: CallOptions): Promise<void> {
    const { volume, claimFile, holder } = this.#options;
    const [mark, claim] = await allDone([this.#markOnVolume(call), this.#commitNext(call), volume.check(call)]);
    await claimFile.write(encodeMark({ ...claim, holder, afterMark: mark && nameOfMark(mark) }), call);
  }

  async #markOnVolume(call: CallOptions): Promise<HistoryMark | undefined> {
    if (this.#onVolume !== undefined) return this.#onVolume.mark;
    const mark = await readIntactMark(this.#options.markFile, markFileName, call);
    this.#onVolume ??= { mark };
    return mark;
  }

  /** After an unknown outcome, a new writer id is used, so that a late commit cannot lower a count. */
  async #commitNext(call: CallOptions): Promise<HistoryMark> {
    const { kv, clock, random } = this.#options;
    const previous = this.#last;
    const { writer, count } = previous ?? { writer: newId<string>(random), count: 0 };
    const claim = { writer, count: count + 1, atMs: Math.floor(clock.wallMs()) };
    this.#last = undefined;
    if (!(await addClaim(kv, { claim, previous }, call)))
      throw new CopysetError('conflict', 'the catalog has lost the previous claim');
    this.#last = claim;
    return claim;
  }
}
