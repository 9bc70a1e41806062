/**
 * Measures backups and restores next to restic: `npm run bench -- backup [--quick] [--only copyset,restic] [--objects
 * N] [--dir DIR] [--write]`.
 */
import { parseArgs } from 'node:util';
import { options } from '../../src/base/config/options.ts';
import { KiB, MiB } from '../../src/base/units.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { commonOptions, optionsOrExit, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { type DataSet, type Measured, measure } from './measure.ts';
import { programs } from './programs.ts';
import type { Cost } from './run-program.ts';

const given = optionsOrExit((args) => {
  const { quick, write, dir } = commonOptions;
  const only = { type: 'string', default: Object.keys(programs).join() } as const;
  const { values } = parseArgs({ args, options: { quick, write, dir, only, objects: { type: 'string' } } });
  const starts = values.only.split(',').map((id) => {
    const start = programs[id];
    if (start === undefined) throw new Error(`--only takes some of ${only.default}, not ${id}`);
    return start;
  });
  const objects = wholeNumber('--objects', Number(values.objects ?? (values.quick ? 2_000 : 200_000)));
  return { ...values, starts, objects };
});

const dataSets: readonly DataSet[] = [
  given.quick ? { objects: 2, bytes: 64 * MiB, changed: 0 } : { objects: 8, bytes: 256 * MiB, changed: 0 },
  { objects: given.objects, bytes: 4 * KiB, changed: Math.ceil(given.objects / 100) },
];
const maxMemoryMiB = options.memoryBytes.default / MiB + 256;
const maxAddedPercent = 1.25;

type Row = {
  readonly what: string;
  readonly show: (measured: Measured) => string;
  /** `isMet` returns undefined if it needs a peer and none was measured. */
  readonly goal?: { readonly text: string; readonly isMet: (ours: Measured, peer?: Measured) => boolean | undefined };
};

const showCost = ({ seconds, cpuSeconds }: Cost) => `${formatFixed(seconds, 1)} s (${formatFixed(cpuSeconds, 1)} s)`;
const peakOf = ({ backup, restore, next }: Measured) =>
  Math.max(backup.peakRssMiB, restore.peakRssMiB, next?.peakRssMiB ?? 0);
const addedPercent = ({ next, storedBytes }: Measured) => (100 * (next?.addedBytes ?? Number.NaN)) / storedBytes;

function timeRow(what: string, step: 'backup' | 'restore'): Row {
  return {
    what: `${what}: time (CPU time)`,
    show: (measured) => showCost(measured[step]),
    goal: { text: 'at least as fast', isMet: (ours, peer) => peer && ours[step].seconds <= peer[step].seconds },
  };
}

const fullRows: readonly Row[] = [
  timeRow('full backup', 'backup'),
  timeRow('restore', 'restore'),
  { what: 'size of the backup', show: ({ storedBytes }) => `${formatWhole(storedBytes / MiB)} MiB` },
  {
    what: 'peak memory: backup, restore',
    show: ({ backup, restore }) => `${formatWhole(backup.peakRssMiB)}, ${formatWhole(restore.peakRssMiB)} MiB`,
    goal: { text: `<= ${maxMemoryMiB} MiB`, isMet: (ours) => peakOf(ours) <= maxMemoryMiB },
  },
];

const nextRows: readonly Row[] = [
  {
    what: 'after 1 % changed: transferred, as a share of the full backup',
    show: (measured) => `${formatFixed(addedPercent(measured), 2)} %`,
    goal: { text: `<= ${maxAddedPercent} %`, isMet: (ours) => addedPercent(ours) <= maxAddedPercent },
  },
  { what: 'after 1 % changed: time (CPU time)', show: ({ next }) => (next === undefined ? '' : showCost(next)) },
];

function tableOf({ objects, bytes, changed }: DataSet, results: ReadonlyMap<string, Measured>): string {
  const ours = results.get('Copyset');
  const peer = results.values().find((each) => each !== ours);
  const cellsOf = ({ what, show, goal }: Row) => {
    const isMet = ours && goal?.isMet(ours, peer);
    const verdict = isMet === undefined ? '' : isMet ? 'met' : '**not met**';
    return [what, ...Array.from(results.values(), show), goal?.text ?? '', verdict];
  };
  const title = `${formatWhole(objects)} objects of ${bytes < MiB ? `${bytes / KiB} KiB` : `${bytes / MiB} MiB`}`;
  const rows = changed === 0 ? fullRows : [...fullRows, ...nextRows];
  return markdownTable([title, ...results.keys(), 'accepted', ''], rows.map(cellsOf));
}

const loadBefore = loadText();
const [tables, notes] = [[] as string[], new Set<string>()];
for (const data of dataSets) {
  const { results, skipped } = await measure(data, given.starts, given.dir);
  tables.push(tableOf(data, results));
  for (const reason of skipped) notes.add(`Skipped: ${reason}`);
}
const result = [...tables, ...notes, `${machine()}; load average before ${loadBefore}, after ${loadText()}`].join(
  '\n\n',
);
console.log(result);
if (given.write) await writeResult('backup', result);
