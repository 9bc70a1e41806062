/**
 * The performance goals of the data plane. Each row compares a value of Copyset with its limit in the same run, and
 * lists the ratio that is required.
 */
import type { Direction } from '../run/streams.ts';
import type { WorkloadName } from './workloads.ts';

/** One measured value, multiplied by `times`. */
export type CellFigure = {
  readonly kind: 'rate' | 'cpu';
  readonly of: string;
  readonly workload: WorkloadName;
  readonly times?: number;
};

/** The throughput of one core if every byte has all of these costs. */
type CoreFigure = { readonly kind: 'core'; readonly costs: readonly CellFigure[] };

/** The growth of peak memory from one stream to the largest number, in MB. */
type GrowthFigure = { readonly kind: 'growth'; readonly direction: Direction };

export type Figure = CellFigure | CoreFigure | GrowthFigure;

export type Accept = { readonly atLeast: number } | { readonly atMost: number };

export type TableRow = {
  readonly what: string;
  readonly accept: Accept;
  readonly ours: CellFigure | GrowthFigure;
  /** The value is compared with the smallest limit. Without limits, the value itself is checked. */
  readonly limits: readonly (CellFigure | CoreFigure)[];
};

function rate(of: string, workload: WorkloadName): CellFigure {
  return { kind: 'rate', of, workload };
}

function cpu(of: string, workload: WorkloadName, times = 1): CellFigure {
  return { kind: 'cpu', of, workload, times };
}

const one = 'copyset-1';
const putShare = 0.8;

const comparedGets: readonly (readonly [what: string, WorkloadName])[] = [
  ['GET 64 MiB c8', 'getLarge'],
  ['GET 1 MiB of 1 GiB c8', 'get1MiBOfWhole'],
  ['GET 8 MiB of 1 GiB c8', 'get8MiBOfWhole'],
  ['GET 64 MiB of 1 GiB c8', 'get64MiBOfWhole'],
];

const largeGets: readonly TableRow[] = comparedGets.flatMap(([what, workload]) => [
  {
    what: `${what}: CPU / nginx`,
    accept: { atMost: 1.25 },
    ours: cpu(one, workload),
    limits: [cpu('nginx', workload)],
  },
  {
    what: `${what}: throughput / nginx`,
    accept: { atLeast: 0.8 },
    ours: rate(one, workload),
    limits: [rate('nginx', workload)],
  },
]);

type Compared = Pick<TableRow, 'what'> & {
  readonly atLeast: number;
  readonly workload: WorkloadName;
  readonly of?: string;
};

function versusNginx({ what, atLeast, workload, of = one }: Compared): TableRow {
  return {
    what: `${what} / nginx`,
    accept: { atLeast },
    ours: rate(of, workload),
    limits: [rate('nginx', workload)],
  };
}

const otherGets: readonly TableRow[] = [
  versusNginx({ what: 'GET 1 MiB c64', atLeast: 0.75, workload: 'getMedium' }),
  versusNginx({ what: 'GET 128 KiB c64', atLeast: 0.7, workload: 'getChunk' }),
  versusNginx({
    what: 'GET 4 KiB c64, signed and looked up',
    atLeast: 0.4,
    workload: 'getSmall',
  }),
  versusNginx({
    what: 'GET 64 MiB c8, every read verified',
    atLeast: 0.4,
    workload: 'getLarge',
    of: 'copyset-verifying',
  }),
  versusNginx({
    what: 'GET 1 MiB c64, every read verified',
    atLeast: 0.4,
    workload: 'getMedium',
    of: 'copyset-verifying',
  }),
  versusNginx({ what: 'GET 64 MiB c6, cold', atLeast: 0.85, workload: 'getCold' }),
];

/** CPU time, because the load generator is slower over TLS than the servers. */
const tlsGet: TableRow = {
  what: 'GET 64 MiB c8 over TLS: CPU / nginx with TLS',
  accept: { atMost: 2.5 },
  ours: cpu('copyset-tls', 'getLarge'),
  limits: [cpu('nginx-tls', 'getLarge')],
};

/**
 * PUTs include everything: signature, hashes, journal and catalog. The limit is what the disk can write at the same
 * queue depth, or what one core can receive, hash and write, whichever is less. Both are divided by the number of
 * copies.
 */
function versusLimit(what: string, workload: WorkloadName, copies: number): TableRow {
  return {
    what: `${what}, M = ${copies}, durable / limit`,
    accept: { atLeast: putShare },
    ours: rate(`copyset-no-md5-${copies}`, workload),
    limits: [
      { ...rate('direct-writes', workload), times: 1 / copies },
      {
        kind: 'core',
        costs: [cpu('copyset-receiver', workload), cpu('hashing', workload), cpu('direct-writes', workload, copies)],
      },
    ],
  };
}

/** What MD5 ETags cost. One core hashes about 600 MB/s, so the goal is modest on two cores. */
function versusNoMd5(what: string, workload: WorkloadName): TableRow {
  return {
    what: `${what}, M = 3, both cores: with MD5 ETags / without`,
    accept: { atLeast: 0.5 },
    ours: rate('copyset-wide', workload),
    limits: [rate('copyset-wide-no-md5', workload)],
  };
}

const puts: readonly TableRow[] = [
  versusLimit('PUT 128 KiB c8', 'putChunk', 1),
  versusLimit('PUT 1 MiB c8', 'putMedium', 1),
  versusLimit('PUT 64 MiB c8', 'putLarge', 1),
  versusLimit('PUT 128 KiB c8', 'putChunk', 3),
  versusLimit('PUT 1 MiB c8', 'putMedium', 3),
  versusLimit('PUT 64 MiB c8', 'putLarge', 3),
  versusNoMd5('PUT 1 MiB c8', 'putMedium'),
  versusNoMd5('PUT 64 MiB c8', 'putLarge'),
  {
    what: 'PUT 64 MiB c8, M = 3, both cores: with SHA-256 / without',
    accept: { atLeast: 0.75 },
    ours: rate('copyset-wide-no-md5', 'putHashed'),
    limits: [rate('copyset-wide-no-md5', 'putMade')],
  },
  {
    what: 'PUT 4 KiB c64, M = 1, durable / nginx DAV (not durable)',
    accept: { atLeast: 1.5 },
    ours: rate(one, 'putSmall'),
    limits: [rate('nginx', 'putSmall')],
  },
  {
    what: "receiving, CPU: Copyset / node:http 'data'",
    accept: { atMost: 0.25 },
    ours: cpu('copyset-receiver', 'putLarge'),
    limits: [cpu('node-receiver', 'putLarge')],
  },
];

const growths: readonly TableRow[] = (['up', 'down'] as const).map((direction) => ({
  what: `RSS growth, 1 -> 64 streams of 1 GiB, ${direction}`,
  accept: { atMost: 32 },
  ours: { kind: 'growth', direction },
  limits: [],
}));

export const tableRows: readonly TableRow[] = [...largeGets, ...otherGets, tlsGet, ...puts, ...growths];

/** The measurements that the row needs. */
export function cellsOf({ ours, limits }: TableRow): readonly CellFigure[] {
  return [ours, ...limits].flatMap((figure) => {
    if (figure.kind === 'growth') return [];
    return figure.kind === 'core' ? figure.costs : [figure];
  });
}
