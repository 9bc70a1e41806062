/** Measures the same workloads on several clusters, which run alternately. */
import { setTimeout as wait } from 'node:timers/promises';
import { KiB, MiB } from '../../src/base/units.ts';
import { run } from '../../test/store/cluster/machines/machine.ts';
import type { Sample } from '../run/cells.ts';
import { requestsOf } from '../run/requests.ts';
import { named, shapeOf, untilCompiled, type Workload } from '../run/workload.ts';
import { type Cluster, endpointOf, send, upload } from './cluster.ts';
import { type CatalogWork, catalogWorkOf, catalogWorkPer, cpuSecondsOf, memoryMiBOf, resetPeaks } from './meters.ts';

export type ClusterSample = Sample & {
  /** What one request cost the catalog, if the cluster has a separate one. */
  readonly catalog: CatalogWork | undefined;
};

export function clusterWorkloads(quick: boolean): readonly Workload[] {
  const large = { bytes: 64 * MiB, connections: quick ? 3 : 8, objects: quick ? 3 : 11 };
  const medium = { bytes: MiB, connections: 24, objects: quick ? 50 : 500 };
  const small = { bytes: 4 * KiB, connections: 96, objects: quick ? 500 : 2000 };
  const listed = { bytes: 16, connections: 6, objects: quick ? 1000 : 10_000 };
  return [
    named({ what: 'GET 64 MiB', kind: 'get', ...large }),
    named({ what: 'PUT 64 MiB', kind: 'put', ...large }),
    named({ what: 'GET 1 MiB', kind: 'get', ...medium }),
    named({ what: 'PUT 1 MiB', kind: 'put', ...medium }),
    named({ what: 'GET 4 KiB', kind: 'get', ...small }),
    named({ what: 'PUT 4 KiB', kind: 'put', ...small }),
    named({ what: `LIST of ${listed.objects.toLocaleString('en-US')} keys`, kind: 'list', ...listed }),
  ];
}

type Effort = { readonly repeats: number; readonly cellMs: number };

/** `clusters` is by the name of the contender. Each repeat starts with another one. */
export async function compare(
  clusters: ReadonlyMap<string, Cluster>,
  workloads: readonly Workload[],
  { repeats, cellMs }: Effort,
): Promise<ClusterSample[]> {
  const samples: ClusterSample[] = [];
  for (const workload of workloads) {
    console.error(`Measuring ${workload.name}`);
    const all = [...clusters].filter(([, { onlyWrites }]) => onlyWrites !== true || workload.kind === 'put');
    const isFirstOfShape = workloads.find((each) => shapeOf(each) === shapeOf(workload)) === workload;
    const compiling = untilCompiled(workload, { cellMs, nodes: 3 });
    for (const [contender, cluster] of isFirstOfShape ? all : [])
      await warmUp(cluster, workload, (contender === 'copyset' && compiling) || { milliseconds: cellMs / 2 });
    for (let repeat = 0; repeat < repeats; repeat++) {
      const first = repeat % all.length;
      for (const [contender, cluster] of [...all.slice(first), ...all.slice(0, first)]) {
        const who = { contender, server: cluster.title, role: contender === 'copyset' ? 'ours' : 'peer' } as const;
        samples.push({ workload, repeat, ...who, ...(await measureCell(cluster, workload, cellMs)) });
      }
    }
  }
  return samples;
}

/** Uploads the objects, and runs the workload once, so that caches are filled and the code is compiled. */
async function warmUp(cluster: Cluster, workload: Workload, extent: { milliseconds: number; limit?: number }) {
  await upload(cluster, workload);
  await untilQuiet(cluster);
  const { requests } = requestsOf(endpointOf(cluster), workload);
  await send(cluster, requests, { connections: workload.connections, ...extent });
  await untilQuiet(cluster);
}

export async function measureCell(
  cluster: Cluster,
  workload: Workload,
  milliseconds: number,
): Promise<Pick<ClusterSample, 'outcome' | 'cpuSeconds' | 'peakRssMiB' | 'catalog'>> {
  const machines = [...cluster.nodes, ...cluster.catalog];
  const { requests } = requestsOf(endpointOf(cluster), workload);
  await run(['sync', '--file-system', cluster.network.folder]); // Other stores leave unwritten data behind.
  resetPeaks(machines);
  const [catalogBefore, cpuBefore] = [await catalogWorkOf(cluster.catalog), cpuSecondsOf(machines)];
  const outcome = await send(cluster, requests, { connections: workload.connections, milliseconds });
  const catalog = catalogWorkPer(outcome.requests, catalogBefore, await catalogWorkOf(cluster.catalog));
  if (workload.kind === 'put') await untilQuiet(cluster);
  const used = { cpuSeconds: cpuSecondsOf(machines) - cpuBefore, peakRssMiB: memoryMiBOf(machines, 'VmHWM') };
  return { outcome, ...used, catalog: cluster.catalog.length > 0 ? catalog : undefined };
}

const quiet = { forMs: 200, belowCores: 0.25, withinMs: 3_000 };

/** Waits a limited time for the background work of the nodes, which would slow down the next contender. */
async function untilQuiet({ nodes }: Cluster): Promise<void> {
  for (let waitedMs = 0; waitedMs < quiet.withinMs; waitedMs += quiet.forMs) {
    const before = cpuSecondsOf(nodes);
    await wait(quiet.forMs);
    if (cpuSecondsOf(nodes) - before < (quiet.belowCores * quiet.forMs) / 1000) return;
  }
}
