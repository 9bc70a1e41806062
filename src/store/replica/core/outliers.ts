/**
 * Finds the disks or nodes that stay much slower than their peers, without I/O. In each round, the median of a
 * subject's new calls is compared with the median among its peers, separately for each operation and size. A subject is
 * an outlier once it has lost several comparisons over a long time, and has not kept up in any of them.
 *
 * docs/design/status.md gives the reasons for the thresholds.
 */
import { isSlow, type Speed, type Timing } from './speed.ts';

export type Subject = {
  /** Identifies the subject from one round to the next. */
  readonly speed: Speed;
  /** Only subjects of the same kind of storage are compared. */
  readonly kind: string;
  /** A remote subject is compared only with other remote ones, because its calls include the network. */
  readonly isRemote: boolean;
  readonly disks: number;
  /** The number of partitions that are being moved to it. That work is mostly done by other processes. */
  readonly incoming: number;
};

export type Slowness = Timing & { readonly peersMs: number; readonly forMs: number };

/** The number of calls that one comparison needs. Reads avoid a slow disk, so it gets few calls. */
const minCalls = 3;
const minComparisons = 3;
/** A median is too old for a comparison after this time, and a subject that gets no calls is no longer reported. */
const forgetAfterMs = 30 * 60_000;
/** A slow subject has recovered only when it is below the threshold by this factor, so that reports do not flap. */
const hysteresis = 1.5;
/** A subject with more than this many times the load of its peers is busy rather than slow. */
const busyFactor = 2;
/** A difference of this much work in one round is noise. */
const negligibleWork = 20;

type Streak = {
  readonly sinceMs: number;
  readonly atMs: number;
  readonly comparisons: number;
  readonly last: Slowness;
};
/** The state of one class of calls of one subject. */
type Series = { median: Timing; atMs: number; streak?: Streak | undefined };
type Measured = { readonly subject: Subject; readonly work: number; readonly series: Map<number, Series> };

export class Outliers {
  readonly #slowForMs: number;
  readonly #series = new WeakMap<Speed, Map<number, Series>>();
  readonly #kinds = new WeakMap<Speed, string>();

  /** A subject becomes an outlier when it has been slow for `slowForMs`. */
  constructor(slowForMs: number) {
    this.#slowForMs = slowForMs;
  }

  /** Evaluates the calls since the last round, and returns the outliers. `nowMs` is a time of the monotonic clock. */
  round<S extends Subject>(subjects: readonly S[], nowMs: number): Map<S, Slowness> {
    const measured = subjects.map((subject) => this.#measure(subject, nowMs));
    for (const ofKind of Map.groupBy(measured, ({ subject }) => subject.kind).values()) {
      const remote = ofKind.filter(({ subject }) => subject.isRemote);
      compare(remote, remote, nowMs);
      compare(
        ofKind.filter(({ subject }) => !subject.isRemote),
        ofKind,
        nowMs,
      );
    }
    return new Map(
      subjects.flatMap((subject) => {
        const [worst] = this.#slownessOf(subject, nowMs).sort((left, right) => excessOf(right) - excessOf(left));
        return worst === undefined ? [] : [[subject, worst] as const];
      }),
    );
  }

  #measure(subject: Subject, nowMs: number): Measured {
    const { speed, disks, kind } = subject;
    // A subject that gets another kind has other peers, so its lost comparisons no longer count.
    if (this.#kinds.get(speed) !== kind) this.#series.delete(speed);
    this.#kinds.set(speed, kind);
    const series = this.#series.get(speed) ?? new Map<number, Series>();
    this.#series.set(speed, series);
    for (const [callClass, each] of series) {
      if (nowMs - each.atMs > forgetAfterMs) series.delete(callClass);
      if (nowMs - (each.streak?.atMs ?? nowMs) > forgetAfterMs) each.streak = undefined;
    }
    for (const [callClass, median] of speed.takeMedians(minCalls))
      series.set(callClass, { ...series.get(callClass), median, atMs: nowMs });
    return { subject, work: speed.takeWork() / disks, series };
  }

  #slownessOf({ speed }: Subject, nowMs: number): Slowness[] {
    return [...(this.#series.get(speed)?.values() ?? [])].flatMap(({ streak }) =>
      streak !== undefined && streak.comparisons >= minComparisons && streak.atMs - streak.sinceMs >= this.#slowForMs
        ? { ...streak.last, forMs: nowMs - streak.sinceMs }
        : [],
    );
  }
}

/** Compares the new medians of `judged` with those of `peers`, which include `judged`. */
function compare(judged: readonly Measured[], peers: readonly Measured[], nowMs: number): void {
  const incomingOf = ({ subject }: Measured) => subject.incoming / subject.disks;
  const maxWork = busyFactor * (medianOfOthers(peers.map(({ work }) => work)) ?? 0) + negligibleWork;
  const maxIncoming = busyFactor * (medianOfOthers(peers.map(incomingOf)) ?? 0);
  const medians = new Map<number, number | undefined>();
  const peersMsOf = (callClass: number) =>
    medians.getOrInsertComputed(callClass, () =>
      medianOfOthers(peers.flatMap(({ series }) => series.get(callClass)?.median.ms ?? [])),
    );
  for (const each of judged) {
    const isBusy = each.work > maxWork || incomingOf(each) > maxIncoming;
    for (const [callClass, series] of each.series) {
      const peersMs = series.atMs === nowMs ? peersMsOf(callClass) : undefined;
      if (peersMs !== undefined) series.streak = nextStreak(series, { peersMs, isBusy });
    }
  }
}

function nextStreak(
  { median, atMs, streak }: Series,
  { peersMs, isBusy }: { readonly peersMs: number; readonly isBusy: boolean },
): Streak | undefined {
  if (!isSlow(median, peersMs)) return isSlow({ ...median, ms: median.ms * hysteresis }, peersMs) ? streak : undefined;
  if (isBusy) return streak;
  const { sinceMs = atMs, comparisons = 0 } = streak ?? {};
  return { sinceMs, atMs, comparisons: comparisons + 1, last: { ...median, peersMs, forMs: 0 } };
}

/**
 * The lower median of all values but the largest, which may belong to the outlier. Undefined if there is only one
 * value.
 */
function medianOfOthers(values: readonly number[]): number | undefined {
  return values.toSorted((left, right) => left - right)[(values.length - 2) >> 1];
}

function excessOf({ ms, peersMs }: Slowness): number {
  return ms - peersMs;
}
