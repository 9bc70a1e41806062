/** Says when the catalog or its journals are due for a scrub. A restart neither repeats nor postpones one for long. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { defineRecord, required, uintField } from '../catalog/codec.ts';
import { JobPosition } from '../catalog/positions.ts';
import type { Kv } from '../kv/kv.ts';

/** No scrub begins this soon after a start, unless the period is even shorter. */
const afterStartMs = 600_000;
/** With a period up to this, no time is stored, and each start begins a new period. */
const shortPeriodMs = 3_600_000;
const codec = defineRecord('time of a scrub', 1, { beganAtMs: required(1, uintField) });

export class ScrubTimes {
  readonly #clock: Clock;
  readonly #periodMs: number;
  readonly #last: JobPosition<{ readonly beganAtMs: number }> | undefined;
  #dueMs: number;

  constructor(job: string, { kv, clock }: { readonly kv: Kv; readonly clock: Clock }, periodMs: number) {
    this.#clock = clock;
    this.#periodMs = periodMs;
    this.#last = periodMs > shortPeriodMs ? new JobPosition({ kv, clock }, { job, codec }) : undefined;
    this.#dueMs = clock.monotonicMs() + Math.min(afterStartMs, periodMs);
  }

  /** A stored time is ignored if it cannot be read or lies in the future. */
  async isDue(call: CallOptions): Promise<boolean> {
    if (this.#clock.monotonicMs() < this.#dueMs) return false;
    const last = await this.#last?.read(call).catch(throwIfBug);
    if (last === undefined) return true;
    const ageMs = this.#clock.wallMs() - last.beganAtMs;
    if (ageMs < 0 || ageMs >= this.#periodMs) return true;
    this.#dueMs = this.#clock.monotonicMs() + this.#periodMs - ageMs;
    return false;
  }

  /** Records a scrub that began at this monotonic time. A restart repeats it unless it was complete and is stored. */
  async record(
    beganMs: number,
    { isComplete, ...call }: CallOptions & { readonly isComplete: boolean },
  ): Promise<void> {
    this.#dueMs = beganMs + this.#periodMs;
    if (!isComplete) return;
    const beganAtMs = Math.floor(this.#clock.wallMs() - (this.#clock.monotonicMs() - beganMs));
    await this.#last?.save({ beganAtMs }, call).catch(throwIfBug);
  }
}
