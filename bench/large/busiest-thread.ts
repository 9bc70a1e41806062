/**
 * Measures the CPU time of the busiest thread, with four volumes and three copies. With enough cores, disks and
 * network, that thread is the limit. So its inverse estimates what a large machine delivers, even on a small one.
 */
import { execFileSync } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { KiB, MiB } from '../../src/base/units.ts';
import { S3Client, type S3Target } from '../../test/support/client.ts';
import { copyset, launchDev, whenReady } from '../../test/support/dev-process.ts';
import type { SiteReady } from '../../test/support/dev-site.ts';
import { encryptByDefault, sdkFor } from '../../test/support/sdk-encryption.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { cpuSecondsByThread } from '../process-usage.ts';
import { evictFromPageCache } from '../run/evict-from-page-cache.ts';
import { named, type Workload } from '../run/workload.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { loopback } from '../targets/server-process.ts';
import { type LargeOptions, send, upload } from './load.ts';

type Setup = {
  readonly name: string;
  readonly flags: readonly string[];
  /** A setup with such a bucket gets only large objects. */
  readonly bucketKind?: 'encrypted' | 'coded';
};

const setups: readonly Setup[] = [
  { name: 'one node, no data threads', flags: ['--volumes', '4', '--threads', '0'] },
  { name: 'one node, four data threads', flags: ['--volumes', '4', '--threads', '4'] },
  { name: 'four data threads, SSE-S3', flags: ['--volumes', '4', '--threads', '4'], bucketKind: 'encrypted' },
  { name: 'four data threads, code 4+2', flags: ['--volumes', '6', '--threads', '4'], bucketKind: 'coded' },
  { name: 'four nodes', flags: ['--nodes', '4', '--volumes', '1', '--threads', '0'] },
];

function workloadsOf({ quick }: LargeOptions): readonly Workload[] {
  const large = { bytes: 64 * MiB, connections: 16, objects: quick ? 8 : 16 };
  const small = { bytes: 4 * KiB, connections: 64, objects: quick ? 256 : 1024 };
  return [
    named({ what: 'GET 64 MiB', kind: 'get', ...large }),
    named({ what: 'GET 64 MiB from the disk', kind: 'get-cold', ...large }),
    named({ what: 'PUT 64 MiB', kind: 'put', ...large, connections: 8 }),
    named({ what: 'GET 4 KiB', kind: 'get', ...small }),
    named({ what: 'PUT 4 KiB', kind: 'put', ...small }),
  ];
}

type Cost = { readonly workload: Workload; readonly setup: string; readonly all: number; readonly busiest: number };

export async function measureBusiestThread(options: LargeOptions): Promise<string> {
  const costs: Cost[] = [];
  for (const { name, flags, bucketKind } of setups) {
    const directory = join(options.folder, 'store');
    {
      await using dev = await whenReady(launchDev(directory, [...flags, '--replicas', '3']));
      await createBucket(dev.ready, directory, bucketKind);
      const {
        nodes = [dev.ready],
        accessKeyId,
        secretAccessKey,
        pid,
      } = dev.ready as Partial<SiteReady> & typeof dev.ready;
      const endpoints = nodes.map(({ endpoint }) => {
        return { host: loopback, port: Number(new URL(endpoint).port), accessKeyId, secretAccessKey };
      });
      for (const workload of workloadsOf(options).filter(({ bytes }) => bucketKind === undefined || bytes > MiB)) {
        costs.push({ workload, setup: name, ...(await measure({ endpoints, pid, directory }, workload, options)) });
        options.print(`${name}: ${workload.name}`);
      }
    }
    await rm(directory, { recursive: true });
  }
  const rows = [...Map.groupBy(costs, ({ workload }) => workload.name).values()].flat().map(rowOf);
  return markdownTable(['workload', 'setup', 'CPU of all threads', 'of the busiest', 'limit by that thread'], rows);
}

async function createBucket(target: S3Target, directory: string, kind: Setup['bucketKind']): Promise<void> {
  if (kind === 'coded') {
    const { code, err } = await copyset('bucket', 'create', bucket, '--erasure', '4+2', '--dir', directory);
    if (code !== 0) throw new Error(`the coded bucket could not be created: ${err}`);
    return;
  }
  using client = new S3Client(target);
  await client.createBucket(bucket);
  using s3 = sdkFor(target);
  if (kind === 'encrypted') await encryptByDefault(s3, bucket);
}

type Store = { readonly endpoints: readonly HttpEndpoint[]; readonly pid: number; readonly directory: string };

/** Returns CPU seconds per request. They include the catalog's database. */
async function measure({ endpoints, pid, directory }: Store, workload: Workload, options: LargeOptions) {
  const isCold = workload.kind === 'get-cold';
  const sending = { endpoints, workload, ...(!isCold && { milliseconds: options.cellMs }) };
  if (workload.kind === 'get') await upload(endpoints[0] as HttpEndpoint, workload, options);
  const run = async () => {
    if (isCold) {
      execFileSync('sync');
      await evictFromPageCache(directory);
    }
    const before = await cpuSecondsByThread(pid);
    const { requests } = await send(sending, options);
    const used = [...(await cpuSecondsByThread(pid))].map(([id, seconds]) => seconds - (before.get(id) ?? 0));
    return { all: used.reduce((sum, seconds) => sum + seconds) / requests, busiest: Math.max(...used) / requests };
  };
  // The first runs fill the page cache and let the compiler finish.
  if (workload.kind === 'get') await send({ endpoints, workload }, options);
  for (let round = 0; round < (workload.bytes < MiB ? 3 : 1); round++) await run();
  return await run();
}

function rowOf({ workload: { name, bytes }, setup, all, busiest }: Cost): string[] {
  if (bytes < MiB) {
    const perRequest = (seconds: number) => `${formatWhole(seconds * 1e6)} us/request`;
    return [name, setup, perRequest(all), perRequest(busiest), `${formatWhole(1 / busiest)} requests/s`];
  }
  const perGB = (seconds: number) => `${formatFixed((seconds * 1e9) / bytes, 3)} s/GB`;
  return [name, setup, perGB(all), perGB(busiest), `${formatFixed(bytes / busiest / 1e9, 1)} GB/s`];
}
