/** Measures whether one download reads from all disks at once. The disks are throttled, so that they are the limit. */
import { randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import { S3Client } from '../../test/support/client.ts';
import { CopysetProgram, whenReady } from '../../test/support/dev-process.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { bucket } from '../load/endpoint.ts';
import { SlowDisks } from '../repair/slow-disks.ts';
import { named } from '../run/workload.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { loopback } from '../targets/server-process.ts';
import { type LargeOptions, send, upload } from './load.ts';

const diskBytesPerSecond = 40e6;
const setups = [
  { disks: 4, copies: 3 },
  { disks: 4, copies: 1 },
  { disks: 8, copies: 3 },
];

type Setup = (typeof setups)[number] & { readonly clone: string | undefined };

export async function measureManyDisks(options: LargeOptions): Promise<string> {
  const clones = options.baseline === undefined ? [undefined] : [undefined, options.baseline];
  const rows: string[][] = [];
  for (const setup of options.quick ? setups.slice(0, 1) : setups) {
    for (const clone of clones) {
      const folder = join(options.folder, String(rows.length));
      rows.push(...(await measure({ ...setup, clone }, { ...options, folder })));
    }
  }
  const titles = ['disks', 'copies', 'downloads', 'MB/s', 'of the sum of the disks', 'read from disks / sent'];
  return markdownTable(titles, rows);
}

async function measure({ disks: count, copies, clone }: Setup, options: LargeOptions): Promise<string[][]> {
  await mkdir(options.folder);
  using disks = new SlowDisks();
  const paths = Array.from({ length: count }, (_, at) => join(options.folder, `disk${at + 1}`));
  for (const path of paths) disks.add(path, '16G');
  const key = { accessKeyId: 'BENCH', secretAccessKey: randomBytes(20).toString('hex') };
  await writeFile(join(options.folder, 'secret'), key.secretAccessKey);
  const args = [
    ...['serve', '--json', '--dir', join(options.folder, 'store'), '--replicas', String(copies)],
    ...['--volumes', paths.map((path) => `${path}/v`).join()],
    ...['--listen', `${loopback}:0`, '--metrics-listen', `${loopback}:0`],
    ...['--root-access-key-id', key.accessKeyId, '--root-secret-key-file', join(options.folder, 'secret')],
  ];
  await using server = await whenReady(new CopysetProgram(args, clone === undefined ? {} : { root: `${clone}/` }));
  using client = new S3Client({ ...server.ready, ...key });
  await client.createBucket(bucket);
  const endpoint = { host: loopback, port: Number(new URL(server.ready.endpoint).port), ...key };
  const bytes = count * (options.quick ? 128 : 256) * MiB;
  const whole = named({ what: 'GET', kind: 'get', bytes, objects: 1, connections: 1 });
  await upload(endpoint, whole, options);
  const rows: string[][] = [];
  for (const workload of [whole, { ...whole, kind: 'get-range', rangeBytes: bytes / 4, connections: 4 } as const]) {
    disks.limit([server.ready.pid], diskBytesPerSecond);
    const readBytes = () => disks.transferredBytes().reduce((sum, { read }) => sum + read, 0);
    const before = readBytes();
    const { seconds } = await send({ endpoints: [endpoint], workload }, options);
    const share = bytes / seconds / (count * diskBytesPerSecond);
    const downloads = `${workload.connections}${clone === undefined ? '' : ' (baseline)'}`;
    const figures = [
      formatWhole(bytes / seconds / 1e6),
      formatFixed(share, 2),
      formatFixed((readBytes() - before) / bytes, 2),
    ];
    rows.push([`${count} × ${diskBytesPerSecond / 1e6} MB/s`, String(copies), downloads, ...figures]);
    options.print(rows.at(-1)?.join(', ') ?? '');
  }
  return rows;
}
