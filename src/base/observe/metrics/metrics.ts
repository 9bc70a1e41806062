/**
 * The metrics contract. Names are `copyset_<thing>_<unit>`, with `_total` at the end for counters; units are bytes and
 * seconds. `process_*` is reserved for the standard metrics of a process. Labels must have few values: never an object
 * key or an address.
 */
export type Labels = Readonly<Record<string, string>>;

/** A metric with one set of labels. */
export type CounterSeries = { add(amount?: number): void };
export type HistogramSeries = { observe(value: number): void };

/** A metric whose value never decreases. */
export type Counter = {
  add(amount?: number, labels?: Labels): void;
  /** Returns the series with these labels. Reuse it on hot paths, because the lookup costs more than counting. */
  with(labels: Labels): CounterSeries;
};
export type Gauge = { set(value: number, labels?: Labels): void };
export type Histogram = {
  observe(value: number, labels?: Labels): void;
  /** Returns the series with these labels. Reuse it on hot paths to avoid the lookup. */
  with(labels: Labels): HistogramSeries;
};

export type Sample = { readonly value: number; readonly labels?: Labels };

export type Metrics = {
  counter(name: string, help: string): Counter;
  gauge(name: string, help: string): Gauge;
  /** A gauge whose values are read at each scrape. */
  observed(name: string, help: string, read: () => readonly Sample[]): void;
  /** `bounds` are the ascending upper limits of the buckets; infinity is added. */
  histogram(name: string, help: string, bounds: readonly number[]): Histogram;
};

/**
 * Histogram bounds in seconds, with ten buckets per power of ten (the R10 series of ISO 3). A median computed from them
 * is off by a few percent at most, which is accurate enough for the planner's calibration.
 */
export const fineLatencyBounds: readonly number[] = [1e-4, 1e-3, 1e-2, 1e-1, 1, 10].flatMap((decade) =>
  [1, 1.25, 1.6, 2, 2.5, 3.15, 4, 5, 6.3, 8].map((step) => Number((decade * step).toPrecision(3))),
);

/** Histogram bounds in seconds. They cover everything from a cached read to a request that timed out. */
export const latencyBounds: readonly number[] = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
];
