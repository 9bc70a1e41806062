/**
 * Compares Copyset with nginx, the disk and other limits in the same run: `npm run bench -- data-plane [--quick]
 * [--json] [--repeats N] [--seconds S] [--only TEXT,...] [--dir PATH] [--write]`. `--only` selects the rows that
 * contain one of the texts. `--baseline DIR` compares with the version of Copyset in another clone instead.
 */
import { parseArgs } from 'node:util';
import { GiB, MiB } from '../../src/base/units.ts';
import { type CommonOptions, commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { writeResult } from '../results-file.ts';
import { askBoth, baselineTable, readBaseline } from '../run/baseline.ts';
import { cellRow, cellsIn, cellTable } from '../run/cell-rows.ts';
import { measured, prepareContenders } from '../run/measured.ts';
import type { Streams } from '../run/streams.ts';
import type { Asked } from '../run/workload.ts';
import { summarize, verdictTable } from '../table/report.ts';
import { cellsOf, type TableRow, tableRows } from '../table/rows.ts';
import { evaluate } from '../table/verdict.ts';
import { tableWorkloads, type WorkloadName } from '../table/workloads.ts';

type Options = CommonOptions & { readonly rows: readonly TableRow[]; readonly baseline: string | undefined };

const defaults = { repeats: 5, seconds: 3, quickSeconds: 0.3 };
/** Single pairs differ by 15 %, and creating the stores takes longer than measuring. Writes fill the disk. */
const pairsPerRepeat = { reading: 6, writing: 2 };

function readOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: { ...commonOptions, only: { type: 'string' }, baseline: { type: 'string' } },
  });
  const only = values.only?.split(',');
  const rows = tableRows.filter(({ what }) => only?.some((text) => what.includes(text)) ?? true);
  if (rows.length === 0) throw new Error(`no row contains "${values.only}"`);
  return { ...readCommon(values, defaults), rows, baseline: readBaseline(values.baseline) };
}

/** The measurements that these rows need, each once, in the order of the workloads. */
function askedBy(rows: readonly TableRow[], workloads: ReturnType<typeof tableWorkloads>): readonly Asked[] {
  const cells = rows.flatMap(cellsOf);
  return (Object.keys(workloads) as WorkloadName[]).flatMap((name) => {
    const of = [...new Set(cells.filter(({ workload }) => workload === name).map((cell) => cell.of))];
    return of.length === 0 ? [] : [{ workload: workloads[name], of }];
  });
}

function streamsOf(rows: readonly TableRow[], quick: boolean): Streams | undefined {
  if (!rows.some(({ ours }) => ours.kind === 'growth')) return undefined;
  return quick
    ? { bytes: 64 * MiB, counts: [8], milliseconds: 500 }
    : { bytes: GiB, counts: [32, 64], milliseconds: 4000 };
}

async function main({ rows, quick, json, write, repeats, cellMs, dir }: Options): Promise<void> {
  const workloads = tableWorkloads(quick);
  const asked = askedBy(rows, workloads);
  const ready = await prepareContenders([...new Set(asked.flatMap(({ of }) => of))]);
  const { samples, peaks, ran, about, ...failed } = await measured({
    names: ready.names,
    asked,
    streams: streamsOf(rows, quick),
    repeats,
    cellMs,
    dir,
    fresh: true,
  });
  const missing = { ...ready.missing, ...failed.missing };
  const verdicts = rows.map((row) => evaluate(row, { samples, peaks, workloads, missing }));
  const servers = ran.map(({ server }) => server);
  const cells = cellsIn(samples, servers).map(cellRow);
  if (json) return console.log(JSON.stringify({ about, missing, verdicts, cells, peaks }));
  const left = Object.entries(missing).map(([who, why]) => `without ${who}: ${why}`);
  const sum = quick ? `${summarize(verdicts)} (quick run, not representative)` : summarize(verdicts);
  const result = [verdictTable(verdicts), '', sum, '', ...about, ...left].join('\n');
  console.log(`${result}\n\n${cellTable(cells)}`);
  if (write) await writeResult('data-plane', result);
}

async function compareVersions({ rows, quick, json, write, repeats, cellMs, dir, baseline }: Options): Promise<void> {
  if (write) throw new Error('A comparison of two versions is only printed. Leave out --write.');
  const asked = askBoth(askedBy(rows, tableWorkloads(quick)));
  const { names } = await prepareContenders(asked.flatMap(({ of }) => of));
  const { samples, ran, about, missing } = await measured({
    names,
    asked,
    repeats,
    cellMs,
    turns: quick ? undefined : pairsPerRepeat,
    dir,
    baseline,
    fresh: true,
  });
  const servers = ran.map(({ server }) => server);
  if (json) return console.log(JSON.stringify({ about, missing, cells: cellsIn(samples, servers).map(cellRow) }));
  const left = Object.entries(missing).map(([who, why]) => `without ${who}: ${why.split('\n')[0]}`);
  const result = [baselineTable(samples), '', ...about, ...left].join('\n');
  console.log(result);
}

if (import.meta.main) {
  const options = optionsOrExit(readOptions);
  await (options.baseline === undefined ? main(options) : compareVersions(options));
}
