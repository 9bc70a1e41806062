/**
 * Holds the metrics of a process and prints them in the Prometheus text format 0.0.4. The number of series per metric
 * is limited; values for further label sets are added to one series labelled `overflow`.
 */
import { assert } from '../../assert.ts';
import { CopysetError } from '../../errors.ts';
import type { Counter, CounterSeries, Gauge, Histogram, HistogramSeries, Labels, Metrics, Sample } from './metrics.ts';

const maxSeries = 1000;

type Kind = 'counter' | 'gauge' | 'histogram';
type Family = {
  readonly name: string;
  readonly help: string;
  readonly kind: Kind;
  readonly samples: () => Iterable<string>;
};

/** One value per set of labels. */
class SeriesMap<T> {
  readonly #create: () => T;
  readonly #series = new Map<string, T>();

  constructor(create: () => T) {
    this.#create = create;
  }

  at(labels?: Labels): T {
    const wanted = labels === undefined ? '' : printLabels(labels);
    const known = this.#series.get(wanted);
    if (known !== undefined) return known;
    const key = this.#series.size < maxSeries ? wanted : printLabels({ overflow: 'true' });
    const found = this.#series.get(key) ?? this.#create();
    this.#series.set(key, found);
    return found;
  }

  entries(): MapIterator<[string, T]> {
    return this.#series.entries();
  }
}

class Cell implements CounterSeries {
  value = 0;

  add(amount = 1): void {
    if (amount < 0) throw new CopysetError('bug', `a counter never decreases, but ${amount} was added`);
    this.value += amount;
  }
}

class Distribution implements HistogramSeries {
  readonly #bounds: readonly number[];
  /** The number of observations in each bucket. There is one bucket for each bound. */
  readonly counts: number[];
  sum = 0;
  count = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.counts = bounds.map(() => 0);
  }

  observe(value: number): void {
    let at = 0;
    while (at < this.#bounds.length && value > (this.#bounds[at] as number)) at += 1;
    if (at < this.#bounds.length) this.counts[at] = (this.counts[at] as number) + 1;
    this.sum += value;
    this.count += 1;
  }
}

export class MetricRegistry implements Metrics {
  readonly #families = new Map<string, Family>();

  counter(name: string, help: string): Counter {
    assert(name.endsWith('_total'), `${name}: counters end with _total`);
    const series = this.#cells(name, help, 'counter');
    return { add: (amount, labels) => series.at(labels).add(amount), with: (labels) => series.at(labels) };
  }

  gauge(name: string, help: string): Gauge {
    const series = this.#cells(name, help, 'gauge');
    return {
      set: (value, labels) => {
        series.at(labels).value = value;
      },
    };
  }

  observed(name: string, help: string, read: () => readonly Sample[]): void {
    const samples = () => read().map(({ value, labels = {} }) => formatSample(name, printLabels(labels), value));
    this.#add({ name, help, kind: 'gauge', samples });
  }

  histogram(name: string, help: string, bounds: readonly number[]): Histogram {
    const series = new SeriesMap(() => new Distribution(bounds));
    this.#add({ name, help, kind: 'histogram', samples: () => printHistogram(name, bounds, series) });
    return { observe: (value, labels) => series.at(labels).observe(value), with: (labels) => series.at(labels) };
  }

  /** The metrics in the text format. */
  print(): string {
    const lines: string[] = [];
    for (const { name, help, kind, samples } of this.#families.values()) {
      lines.push(`# HELP ${name} ${escapeHelp(help)}`, `# TYPE ${name} ${kind}`, ...samples());
    }
    return `${lines.join('\n')}\n`;
  }

  #cells(name: string, help: string, kind: Kind): SeriesMap<Cell> {
    const series = new SeriesMap(() => new Cell());
    this.#add({
      name,
      help,
      kind,
      samples: () => series.entries().map(([labels, { value }]) => formatSample(name, labels, value)),
    });
    return series;
  }

  #add(family: Family): void {
    assert(/^(copyset|process)_[a-z0-9_]+$/.test(family.name), `${family.name}: metric names have the form copyset_*`);
    assert(!this.#families.has(family.name), `${family.name} already exists`);
    this.#families.set(family.name, family);
  }
}

/** Prints the samples of a histogram. The text format requires cumulative bucket counts. */
function* printHistogram(name: string, bounds: readonly number[], series: SeriesMap<Distribution>): Iterable<string> {
  for (const [labels, { counts, sum, count }] of series.entries()) {
    let below = 0;
    for (const [at, bound] of bounds.entries()) {
      below += counts[at] ?? 0;
      yield formatSample(`${name}_bucket`, withLabel(labels, `le="${bound}"`), below);
    }
    yield formatSample(`${name}_bucket`, withLabel(labels, 'le="+Inf"'), count);
    yield formatSample(`${name}_sum`, labels, sum);
    yield formatSample(`${name}_count`, labels, count);
  }
}

/** Prints the labels sorted by name, so that the order in which labels are given does not matter. */
function printLabels(labels: Labels): string {
  const names = Object.keys(labels);
  if (names.length > 1) names.sort();
  return names.map((name) => `${name}="${escapeValue(labels[name] ?? '')}"`).join(',');
}

function withLabel(labels: string, more: string): string {
  return labels === '' ? more : `${labels},${more}`;
}

function formatSample(name: string, labels: string, value: number): string {
  return labels === '' ? `${name} ${printNumber(value)}` : `${name}{${labels}} ${printNumber(value)}`;
}

function printNumber(value: number): string {
  if (Number.isFinite(value)) return String(value);
  if (Number.isNaN(value)) return 'NaN';
  return value > 0 ? '+Inf' : '-Inf';
}

function escapeValue(text: string): string {
  if (!/[\\"\n]/.test(text)) return text;
  return text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}

function escapeHelp(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}
