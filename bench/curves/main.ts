/**
 * Shows whether more clients ever mean less throughput. It measures Copyset with TLS and 1 to 256 clients, as one
 * server and as a site of three nodes. The site needs root.
 *
 *   npm run bench -- curves [--quick] [--json] [--write] [--repeats N] [--seconds S] [--dir PATH]
 *                           [--only server|site] [--workloads TEXT,...]
 */
import { writeFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { KiB, MiB } from '../../src/base/units.ts';
import { etcdMembers } from '../../test/store/cluster/machines/databases.ts';
import { Network, whyNoNetwork } from '../../test/store/cluster/machines/network.ts';
import { compare } from '../cluster/compare.ts';
import { startCopyset } from '../cluster/copyset-site.ts';
import { commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import type { Sample } from '../run/cells.ts';
import { measured } from '../run/measured.ts';
import { named, type Workload } from '../run/workload.ts';
import { curveChart, curveTable, pointsOf } from './report.ts';

const chartFile = new URL('../../docs/benchmarks-curves.svg', import.meta.url);

const shapes = [
  { what: 'GET 4 KiB', kind: 'get', bytes: 4 * KiB, objects: 2000 },
  { what: 'PUT 4 KiB', kind: 'put', bytes: 4 * KiB, objects: 2000 },
  { what: 'LIST', kind: 'list', bytes: 16, objects: 5000 },
  { what: 'GET 1 MiB', kind: 'get', bytes: MiB, objects: 64 },
  { what: 'PUT 1 MiB', kind: 'put', bytes: MiB, objects: 512 },
  { what: 'GET 16 MiB', kind: 'get', bytes: 16 * MiB, objects: 7 },
  { what: 'PUT 64 MiB', kind: 'put', bytes: 64 * MiB, objects: 64 },
] as const;

/** Every client finishes at least one upload, so more clients than this would write too much for a small disk. */
const maxUploadedBytes = 1024 * MiB;

function workloadsOf(shape: (typeof shapes)[number], quick: boolean): Workload[] {
  const limit = shape.kind === 'put' ? maxUploadedBytes / shape.bytes : Number.POSITIVE_INFINITY;
  const counts = (quick ? [1, 4] : [1, 4, 16, 64, 256]).map((count) => Math.min(count, limit));
  return [...new Set(counts)].map((connections) => named({ ...shape, connections }));
}

function readOptions(args: readonly string[]) {
  const text = { type: 'string' } as const;
  const { values } = parseArgs({ args: [...args], options: { ...commonOptions, only: text, workloads: text } });
  const { only } = values;
  if (only !== undefined && only !== 'server' && only !== 'site') throw new Error('--only must be server or site');
  const missing = only === 'server' ? undefined : (whyNoNetwork() ?? etcdMembers.whyMissing());
  if (missing !== undefined) throw new Error(`the site cannot run here: ${missing}. Use --only server.`);
  const texts = values.workloads?.split(',') ?? [''];
  const chosen = shapes.filter(({ what }) => texts.some((each) => what.includes(each)));
  if (chosen.length === 0) throw new Error('--workloads matches no workload; try "GET", "4 KiB" or "LIST"');
  const workloads = chosen.flatMap((shape) => workloadsOf(shape, values.quick));
  return { ...readCommon(values, { repeats: 2, seconds: 1.5, quickSeconds: 0.2 }), only, workloads };
}

type Options = ReturnType<typeof readOptions>;

async function measureServer({ workloads, repeats, cellMs, dir }: Options): Promise<readonly Sample[]> {
  const names = ['copyset-tls'];
  const asked = workloads.map((workload) => ({ workload, of: names }));
  return (await measured({ names, asked, repeats, cellMs, dir, fresh: false })).samples;
}

async function measureSite(options: Options): Promise<readonly Sample[]> {
  process.env.TMPDIR = options.dir; // The machines keep their files in the temporary folder.
  const samples: Sample[] = [];
  for (const workloads of Map.groupBy(options.workloads, ({ bytes }) => (bytes < MiB ? 0 : bytes)).values()) {
    await using network = await Network.create();
    const site = await startCopyset(network, { count: 3, catalog: etcdMembers, isTls: true });
    samples.push(...(await compare(new Map([['copyset', site]]), workloads, options)));
  }
  return samples;
}

const options = optionsOrExit(readOptions);
const points = [
  ...(options.only === 'site' ? [] : pointsOf('one server', await measureServer(options))),
  ...(options.only === 'server' ? [] : pointsOf('three nodes', await measureSite(options))),
];
const about = `median of ${options.repeats} runs of ${options.cellMs / 1000} s, with TLS; ${machine()}`;
const printed = `${curveTable(points)}\n\n${about}`;
console.log(options.json ? JSON.stringify({ about, points }) : printed);
if (options.write) {
  await writeResult('curves', printed);
  await writeFile(chartFile, curveChart(points));
}
