/**
 * Throttles repairs and scrubs so that users do not notice them. After each unit of work, a job pauses in proportion to
 * the duration of its recent units (like Garage's tranquilizer). A busy disk slows the work and so lengthens the
 * pauses, which makes a configured rate unnecessary. The caller does the measuring and the sleeping.
 */

export type PaceRule = {
  /** The length of a pause as a multiple of the work's duration, with and without concurrent user requests. */
  readonly restWhenBusy: number;
  readonly restWhenIdle: number;
  /** The maximum length of a pause, so that one hung volume does not stop the work on the other volumes. */
  readonly maxRestMs: number;
};

type Situation = {
  readonly areBusy: boolean;
  /** How long a unit of work and its pause may take on average, if the job is to end in time. */
  readonly budgetMs?: number | undefined;
};

/** The number of recent units of work whose durations are averaged. */
const window = 10;

/** Computes the pauses of one sequence of work. Each sequence needs its own pacer. */
export class Pacer {
  readonly #rule: PaceRule;
  readonly #recentMs: number[] = [];

  constructor(rule: PaceRule) {
    this.#rule = rule;
  }

  /** Returns how many milliseconds to pause after a unit of work that took `workedMs`. */
  restAfter(workedMs: number, { areBusy, budgetMs = Number.POSITIVE_INFINITY }: Situation): number {
    this.#recentMs.push(workedMs);
    if (this.#recentMs.length > window) this.#recentMs.shift();
    const meanMs = this.#recentMs.reduce((sum, ms) => sum + ms, 0) / this.#recentMs.length;
    const ratio = areBusy ? this.#rule.restWhenBusy : this.#rule.restWhenIdle;
    return Math.min(meanMs * ratio, this.#rule.maxRestMs, Math.max(0, budgetMs - meanMs));
  }
}
