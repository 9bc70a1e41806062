/**
 * The report of the benchmark. People paste it into public issues, so it has only numbers, versions and fixed words:
 * no keys, and no names of hosts, buckets, objects or cache tiers.
 */
import { arch, availableParallelism, cpus, platform, totalmem } from 'node:os';
import { isLoopback } from '../../../base/net/loopback.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { MiB } from '../../../base/units.ts';
import { version } from '../../../base/version.ts';
import { type Column, printBytes, printCount, printTable } from '../../../clients/terminal/print.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { type Measurement, rangeBytes, type Sizes, shardCount } from './workloads.ts';

const busyShare = 0.85;
const shortMs = 3_000;

type Observed = {
  readonly endpoint: string;
  readonly sizes: Sizes;
  readonly bucket: { readonly hasVersions: boolean; readonly isEncrypted: boolean; readonly sites: number };
  /** The status before and after the run. Each is undefined if the command cannot reach the admin API. */
  readonly statuses: readonly [StoreStatus | undefined, StoreStatus | undefined];
  readonly results: readonly Measurement[];
};

export function reportOf(observed: Observed) {
  const { sizes, bucket, statuses, results } = observed;
  const { protocol, hostname } = new URL(observed.endpoint);
  const [status] = statuses;
  return {
    version,
    client: {
      system: `${platform()} ${arch()}`,
      node: process.versions.node,
      cpu: cpus()[0]?.model.trim() ?? 'unknown',
      cores: availableParallelism(),
      memoryBytes: totalmem(),
    },
    connection: { hasTls: protocol === 'https:', isLoopback: isLoopback(hostname) },
    store: status && {
      version: status.version,
      nodes: status.nodes?.length ?? 1,
      volumes: status.volumes.length,
      problems: status.problems.length,
    },
    bucket,
    sizes,
    results,
    notes: notesOf(observed),
  };
}

function notesOf({ results, statuses }: Observed): readonly string[] {
  const notes: string[] = [];
  const about = (applies: (result: Measurement) => boolean, note: (steps: string) => string) => {
    const names = results.filter(applies).map(({ name }) => `"${name}"`);
    if (names.length > 0) notes.push(note(names.length === results.length ? 'every step' : names.join(', ')));
  };
  about(
    ({ clientBusy }) => clientBusy >= busyShare,
    (steps) => `The client's CPU was the limit in ${steps}. The command uses one core; run several at once.`,
  );
  about(
    ({ machineBusy }) => machineBusy >= busyShare,
    (steps) => `All cores of the client's machine were busy in ${steps}. Use a client machine that does nothing else.`,
  );
  about(
    ({ ms }) => ms < shortMs,
    (steps) => `The time was too short for a steady figure in ${steps}. Raise --checkpoint-bytes or --samples.`,
  );
  const [before, after] = statuses.map((status) => status?.cacheTiers.reduce((sum, { hits }) => sum + hits, 0));
  if (before !== undefined && after !== undefined && after > before)
    notes.push(
      `Redis or Memcached served ${counted(after - before, 'block')} during the run, to this or other clients.`,
    );
  notes.push(
    "Reads measure the disks only if the data is larger than the servers' memory. Otherwise the second read comes " +
      'from memory or a cache, and the first may, because the data was just written.',
  );
  return notes;
}

const milliseconds = (ms: number) => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const columns: readonly Column<Measurement>[] = [
  { head: 'STEP', cell: ({ name }) => name },
  { head: 'TIME', cell: ({ ms }) => `${(ms / 1000).toFixed(2)} s`, right: true },
  { head: 'MiB/s', cell: ({ bytesPerSecond }) => (bytesPerSecond / MiB).toFixed(1), right: true },
  { head: 'REQUESTS/s', cell: ({ requests, ms }) => ((1000 * requests) / ms).toFixed(1), right: true },
  { head: 'MEDIAN', cell: ({ medianMs }) => milliseconds(medianMs), right: true },
  { head: 'P99', cell: ({ p99Ms }) => milliseconds(p99Ms), right: true },
  { head: 'CLIENT BUSY', cell: ({ clientBusy }) => `${Math.round(100 * clientBusy)} %`, right: true },
];

/** The Markdown fence keeps the columns aligned in an issue. */
export function printReport(report: ReturnType<typeof reportOf>): string {
  const { client, connection, store, bucket, sizes } = report;
  const server =
    store === undefined
      ? ['an S3 endpoint', 'no admin API was reached']
      : [
          `Copyset ${store.version}`,
          counted(store.nodes, 'node'),
          counted(store.volumes, 'volume'),
          counted(store.problems, 'problem'),
        ];
  const having = (has: boolean, what: string) => `${has ? 'with' : 'without'} ${what}`;
  const path = `${connection.isLoopback ? 'loopback' : 'network'}, ${having(connection.hasTls, 'TLS')}`;
  const settings = `${having(bucket.hasVersions, 'versions')}, ${having(bucket.isEncrypted, 'encryption')}`;
  const machine = `${counted(client.cores, 'core')} (${client.cpu}), ${printBytes(client.memoryBytes)}`;
  const pieces = `parts of ${printBytes(sizes.partBytes)}, ranges of ${printBytes(rangeBytes)}`;
  return [
    '```',
    sh`copyset bench ${report.version}`,
    `Client:      ${machine}, ${client.system}, Node ${client.node}`,
    `Store:       ${server.join(', ')}`,
    `Connection:  ${path}, ${sizes.parallel} requests in parallel`,
    `Bucket:      ${settings}, ${counted(bucket.sites, 'site')}`,
    `Checkpoint:  ${printBytes(sizes.checkpointBytes)} in ${shardCount} files, ${pieces}`,
    `Data set:    ${printCount(sizes.samples)} × ${printBytes(sizes.sampleBytes)}, read in random order`,
    '',
    `${printTable(columns, report.results)}\`\`\``,
    ...report.notes.map((note) => `- ${note}`),
    '',
  ].join('\n');
}
