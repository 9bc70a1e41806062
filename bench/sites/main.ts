/**
 * Measures replication over a slow link, next to MinIO's bucket replication and `rclone sync`: `npm run bench:sites --
 * [--quick] [--only copyset,minio,rclone] [--mbits N] [--write]`.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KiB, MiB } from '../../src/base/units.ts';
import { SlowLink } from '../../test/support/slow-link.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, formatWhole, median } from '../statistics.ts';
import { replicators } from './replicators.ts';
import { largeBytes, type Measured, measure, smallBytes } from './workloads.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    only: { type: 'string', default: Object.keys(replicators).join() },
    mbits: { type: 'string', default: '200' },
  },
});
const quality = { bytesPerSecond: (Number(values.mbits) * 1e6) / 8, delayMs: 50 };
const sizes = values.quick
  ? { largeObjects: 2, smallObjects: 1_000, lagSamples: 3 }
  : { largeObjects: 12, smallObjects: 6_000, lagSamples: 15 };

type Row = {
  readonly what: string;
  readonly show: (measured: Measured) => string;
  readonly goal?: { readonly text: string; readonly isMet: (measured: Measured) => boolean };
};

const seconds = (ms: number) => `${formatFixed(ms / 1000, 2)} s`;
const large = `${largeBytes / MiB} MiB`;

/** The records of an object, and the messages that an idle link exchanges meanwhile, are far smaller than this. */
const maxBytesWithoutData = 64 * KiB;

function trafficRow(what: string, field: 'copyBytes' | 'renameBytes'): Row {
  return {
    what: `bytes on the link to ${what} ${large}`,
    show: (measured) => formatWhole(measured[field]),
    goal: { text: 'no data', isMet: (measured) => measured[field] <= maxBytesWithoutData },
  };
}

const rows: readonly Row[] = [
  {
    what: `${sizes.largeObjects} objects of ${large}: share of the link's rate`,
    show: ({ largeBytesPerSecond }) => formatFixed(largeBytesPerSecond / quality.bytesPerSecond, 2),
    goal: { text: '>= 0.9', isMet: ({ largeBytesPerSecond }) => largeBytesPerSecond >= 0.9 * quality.bytesPerSecond },
  },
  {
    what: `${formatWhole(sizes.smallObjects)} objects of ${smallBytes / KiB} KiB: replicated per second`,
    show: ({ smallPerSecond }) => formatWhole(smallPerSecond),
    goal: {
      text: ">= 1,000, or the source's rate",
      isMet: ({ smallPerSecond, smallBacklogMs }) => smallPerSecond >= 1000 || smallBacklogMs < 1000,
    },
  },
  { what: 'written per second at the source', show: ({ sourcePerSecond }) => formatWhole(sourcePerSecond) },
  { what: 'complete after the last write', show: ({ smallBacklogMs }) => seconds(smallBacklogMs) },
  {
    what: `lag on an idle link: median (most) of ${sizes.lagSamples}`,
    show: ({ lagsMs }) => `${seconds(median(lagsMs))} (${seconds(Math.max(...lagsMs))})`,
    goal: { text: '< 1 s', isMet: ({ lagsMs }) => Math.max(...lagsMs) < 1000 },
  },
  trafficRow('copy', 'copyBytes'),
  trafficRow('rename', 'renameBytes'),
];

const results = new Map<string, Measured>();
const notes: string[] = [];
const loadBefore = loadText();
for (const id of values.only.split(',')) {
  const start = replicators[id];
  if (start === undefined) throw new Error(`--only takes some of ${Object.keys(replicators).join()}, not ${id}`);
  await using cleanUp = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-sites-'));
  cleanUp.defer(() => rm(folder, { recursive: true }));
  const link = cleanUp.use(new SlowLink(quality));
  console.error(`Measuring ${id}`);
  const replicator = await start({ link, folder, cleanUp });
  if ('missing' in replicator) notes.push(`Skipped ${id}: ${replicator.missing}`);
  else results.set(replicator.name, await measure(replicator, link, sizes));
}

const ours = results.get('Copyset');
const cellsOf = ({ what, show, goal }: Row) => {
  const verdict = ours === undefined || goal === undefined ? '' : goal.isMet(ours) ? 'met' : '**not met**';
  return [what, ...Array.from(results.values(), show), goal?.text ?? '', verdict];
};
const table = markdownTable(['what', ...results.keys(), 'accepted', ''], rows.map(cellsOf));
const about = `${values.mbits} Mbit/s, ${quality.delayMs} ms in each direction; ${machine()}`;
const result = [table, ...notes, `${about}; load average before ${loadBefore}, after ${loadText()}`].join('\n\n');
console.log(result);
if (values.write) await writeResult('sites', result);
