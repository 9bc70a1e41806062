/**
 * Times the features that no other benchmark covers, once through each of their interfaces:
 * `npm run bench -- features [--only GROUP,...] [--json] [--write] [--dir PATH]`.
 *
 * The groups are objects, deletes, settings, access, checkpoints, hub, backups, copies, storage and restore. Each runs
 * on a new store with a small input, and on another with ten times as much. All of them take about five minutes. They
 * need Chromium, Python and restic.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { markdownTable } from '../../tools/docs/table.ts';
import { commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { access, settings } from './access-cases.ts';
import type { Case, Group } from './case.ts';
import { backups, copies, restore } from './copy-cases.ts';
import { checkpoints, hubGroup } from './model-cases.ts';
import { deletes, objects, storage } from './object-cases.ts';
import { oneCopy, Store } from './store.ts';

const groups = { objects, deletes, settings, access, checkpoints, hub: hubGroup, backups, copies, storage, restore };
const growth = 10;

type Name = keyof typeof groups;
type Time = { readonly seconds: number; readonly serverCpuSeconds: number };
type Sample = Pick<Case, 'via' | 'feature'> & Time & { readonly count: number; readonly unit: string };
type Row = { readonly small: Sample; readonly large: Sample };

function readOptions(args: readonly string[]) {
  const { json, write, dir } = commonOptions;
  const { values } = parseArgs({ args: [...args], options: { json, write, dir, only: { type: 'string' } } });
  const known = Object.keys(groups);
  const names = values.only?.split(',') ?? known;
  if (!names.every((name) => known.includes(name))) throw new Error(`--only takes some of ${known.join(', ')}`);
  const common = readCommon({ ...values, quick: false }, { repeats: 1, seconds: 1, quickSeconds: 1 });
  return { ...common, names: names as Name[] };
}

/** A case that fails is reported and gets no time, and the others go on. */
async function measure({ flags, stages }: Group, scale: number, dir: string): Promise<Sample[]> {
  await using folder = await mkdtempDisposable(join(dir, 'store-'));
  await using store = await Store.start(folder.path, (await flags?.(folder.path)) ?? oneCopy);
  const used = new Set(stages.flatMap(({ cases }) => cases.map(({ via }) => via)));
  if (used.has('console')) await store.console();
  if (used.has('Python')) await store.python('import copyset');
  const samples: Sample[] = [];
  for (const { prepare, cases, unit, ...stage } of stages) {
    const count = stage.count * scale;
    await prepare?.(store, count);
    for (const { via, feature, run } of cases) {
      const [cpuBefore, startMs] = [await store.cpuSeconds(), performance.now()];
      const seconds = await run(store, count).then(
        () => (performance.now() - startMs) / 1000,
        (error: Error) => fail(`${feature} (${via}): ${error.message}`),
      );
      samples.push({ via, feature, count, unit, seconds, serverCpuSeconds: (await store.cpuSeconds()) - cpuBefore });
      console.error(`${feature} (${via}), ${count} ${unit}: ${seconds.toFixed(2)} s`);
    }
  }
  return samples;
}

function fail(message: string): number {
  console.error(`bench: ${message}`);
  process.exitCode = 1;
  return Number.NaN;
}

function tableOf(rows: readonly Row[]): string {
  const cells = rows.map(({ small, large }) => [
    small.feature,
    small.via,
    `${small.count.toLocaleString('en')} ${small.unit}`,
    ...[small.seconds, large.seconds].map((seconds) => seconds.toFixed(2)),
    (large.seconds / small.seconds).toFixed(1),
    large.serverCpuSeconds.toFixed(2),
  ]);
  return markdownTable(['feature', 'through', 'small input', 'small, s', 'large, s', 'quotient', 'CPU, s'], cells);
}

/** The case after that of restic is our own way to do the same. */
function comparisonsOf(rows: readonly Row[]): string[] {
  return rows.flatMap(({ large }, at) => {
    const ours = rows[at + 1]?.large;
    if (large.via !== 'restic' || ours === undefined) return [];
    return `With the large input, restic's time divided by ours is ${(large.seconds / ours.seconds).toFixed(2)}.`;
  });
}

const { names, json, write, ...options } = optionsOrExit(readOptions);
const dir = mkdtempSync(join(options.dir, 'copyset-features-'));
process.once('exit', () => rmSync(dir, { recursive: true, force: true, maxRetries: 10 }));
// A terminal and `timeout` signal the servers, too. Playwright would keep this process alive.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
for (const name of names) {
  const about = `${machine()}; load average before ${loadText()}`;
  const [smaller, larger] = [await measure(groups[name], 1, dir), await measure(groups[name], growth, dir)];
  const rows = smaller.map((small, at) => ({ small, large: larger[at] as Sample }));
  const result = [tableOf(rows), ...comparisonsOf(rows), about].join('\n\n');
  console.log(json ? JSON.stringify({ name, about, rows }) : `${name}\n\n${result}\n`);
  const isComplete = [...smaller, ...larger].every(({ seconds }) => seconds > 0);
  if (write && isComplete) await writeResult(`features-${name}`, result);
}
