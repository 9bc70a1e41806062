/** The counts of one scenario at one size, and the file that keeps them for docs/benchmarks.md. */
import { readFile, writeFile } from 'node:fs/promises';
import type { Measurement } from '../../test/simulation/nodes/large/large-site.ts';
import { type Channel, type Count, type Row, sumOf } from '../../test/simulation/nodes/meter.ts';

/** In the order in which they happen to one site. */
export const scenarios = ['start', 'idle', 'writes', 'node', 'rack'] as const;
export type Scenario = (typeof scenarios)[number];

export const writesPerNodePerSecond = 2;

export type Counts = {
  readonly seconds: number;
  readonly cpuMs: number;
  /** The calls, catalog reads and commits of the node that made the most. */
  readonly ofBusiestNode: number;
  /** The sums over all nodes. */
  readonly kinds: Readonly<Record<string, Count & { readonly channel: Channel }>>;
};

/** A scenario that did not finish has no counts. */
export type Result = { readonly nodes: number; readonly scenario: Scenario; readonly counts?: Counts | undefined };

export type Results = readonly Result[];

const file = new URL('../../docs/benchmarks-scale.json', import.meta.url);

export function countsOf({ rows, simulatedMs, cpuMs }: Measurement): Counts {
  const sum = ([kind, all]: [string, Row[]]) => [kind, { channel: (all[0] as Row).channel, ...sumOf(all) }] as const;
  const byNode = [...Map.groupBy(rows, ({ caller }) => caller).values()];
  return {
    seconds: Math.round(simulatedMs) / 1000,
    cpuMs: Math.round(cpuMs),
    ofBusiestNode: Math.max(0, ...byNode.map((all) => sumOf(all).calls)),
    kinds: Object.fromEntries(
      Array.from(
        Map.groupBy(rows, ({ kind }) => kind),
        sum,
      ),
    ),
  };
}

/** Replaces the earlier result for the same size and scenario. */
export function withResult(results: readonly Result[], result: Result): Result[] {
  const others = results.filter(({ nodes, scenario }) => nodes !== result.nodes || scenario !== result.scenario);
  return [...others, result].toSorted((left, right) => left.nodes - right.nodes);
}

export async function loadResults(): Promise<Results> {
  return JSON.parse(await readFile(file, 'utf8')) as Results;
}

/** Writes one line for each result. */
export async function saveResults(results: Results): Promise<void> {
  const lines = results.map((result) => `\n${JSON.stringify(result)}`);
  await writeFile(file, `[${lines.join()}\n]\n`);
}
