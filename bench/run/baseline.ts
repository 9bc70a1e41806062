/** `--baseline DIR` compares this version of Copyset with the one in another clone. They take turns in one run. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { markdownTable } from '../../tools/docs/table.ts';
import { type Contender, contenders } from '../contenders.ts';
import { formatRatios } from '../statistics.ts';
import { cellRow } from './cell-rows.ts';
import type { Sample } from './cells.ts';
import { cpuOf, rateOf } from './figures.ts';
import type { Asked } from './workload.ts';

const suffix = '-baseline';

/** Returns the absolute path. Throws if Copyset cannot run there. */
export function readBaseline(directory: string | undefined): string | undefined {
  if (directory === undefined) return undefined;
  if (existsSync(`${directory}/bin/copyset.mjs`) && existsSync(`${directory}/node_modules`)) return resolve(directory);
  throw new Error(`--baseline ${directory} must be a clone of Copyset in which \`npm ci\` has run`);
}

/** The measurements of Copyset, each for both versions. */
export function askBoth(asked: readonly Asked[]): readonly Asked[] {
  const ours = contenders.filter(({ role }) => role === 'ours').map(({ name }) => name);
  return asked.map(({ workload, of }) => ({
    workload,
    of: of.filter((name) => ours.includes(name)).flatMap((name) => [name, name + suffix]),
  }));
}

export function withBaselines(ours: readonly Contender[], clone: string): readonly Contender[] {
  return ours.flatMap((contender) => {
    const prepare: Contender['prepare'] = async () => {
      const prepared = await contender.prepare();
      if ('missing' in prepared) return prepared;
      const { target } = prepared;
      const name = `${target.name} (baseline)`;
      return { target: { ...target, name, start: (folder) => target.start(folder, clone) } };
    };
    // as a peer, it is left out if it lacks a feature
    return [contender, { name: contender.name + suffix, role: 'peer', prepare }];
  });
}

export function baselineTable(samples: readonly Sample[]): string {
  const cells = Map.groupBy(samples, ({ workload, contender }) => `${workload.name} ${contender}`);
  const cpu = (sample: Sample) => cpuOf(sample) ?? Number.NaN;
  const rows = [...cells].flatMap(([key, now]) => {
    const before = cells.get(key + suffix);
    if (before === undefined) return [];
    const { workload, server, failed } = cellRow([...now, ...before]);
    const ratios = [rateOf, cpu].map((figure) => formatRatios(now.map(figure), before.map(figure)));
    return [[workload, server, ...ratios, Object.keys(failed).join(', ')]];
  });
  return markdownTable(['workload', 'server', 'throughput / baseline', 'CPU / baseline', 'failed'], rows);
}
