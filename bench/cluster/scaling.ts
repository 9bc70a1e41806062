/** Measures how much of its nodes' links a site turns into throughput for clients. */
import { setTimeout as wait } from 'node:timers/promises';
import { mapBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import { until } from '../../test/support/until.ts';
import { bucket } from '../load/endpoint.ts';
import type { PlanOutcome } from '../load/program.ts';
import { putOf, requestsOf } from '../run/requests.ts';
import { named } from '../run/workload.ts';
import { type Cluster, endpointOf, s3Port, send, upload } from './cluster.ts';
import { adminOf, untilSafe } from './copyset-site.ts';
import { cpuSecondsOf, linkBytesOf, memoryMiBOf, resetPeaks, sum } from './meters.ts';

export const linkMegabits = 200;
const linkBytesPerSecond = (linkMegabits * 1e6) / 8;
const copies = 3;

export type Clients = { readonly objectBytes: number; readonly connectionsPerNode: number };

const readers: Clients = { objectBytes: 64 * MiB, connectionsPerNode: 4 };
/** The larger objects have the size of the parts that the AWS CLI uploads. */
export const writers: readonly Clients[] = [
  { objectBytes: MiB, connectionsPerNode: 32 },
  { objectBytes: 8 * MiB, connectionsPerNode: 8 },
];

export type ScalingRow = Clients & {
  readonly nodes: number;
  readonly operation: 'read' | 'write';
  readonly megabytesPerSecond: number;
  /** The throughput and its limit, as multiples of one link's rate. */
  readonly links: number;
  readonly limitLinks: number;
  /** The bytes on the busier direction of the links, divided by the least that the delivered bytes need. */
  readonly traffic: number;
  readonly p99Ms: number | null;
  /** Of all nodes and the catalog. */
  readonly cpuSecondsPerGB: number;
  readonly peakRssMiBPerNode: number;
  readonly failed: number;
};

/** Uploads the objects to read, and then limits the links for good. */
export async function prepareScaling(site: Cluster): Promise<void> {
  await upload(site, readWorkload(site));
  await untilSafe(site);
  for (const node of site.nodes) await site.network.limit(node, linkMegabits);
}

function readWorkload({ nodes }: Cluster) {
  const [bytes, connections] = [readers.objectBytes, readers.connectionsPerNode * nodes.length];
  return named({ what: 'read', kind: 'get', bytes, connections, objects: 3 * nodes.length + 1 });
}

/** There is no warm-up, because blocks that were fetched ahead during it would count without having used a link. */
export async function measureReads(site: Cluster, milliseconds: number): Promise<ScalingRow> {
  const workload = readWorkload(site);
  const { requests } = requestsOf(endpointOf(site), workload);
  const marginMs = 1_000;
  const how = { connections: workload.connections, milliseconds: milliseconds + marginMs, cuts: true };
  const measure = async () => {
    const finish = startMeters(site, 'read');
    await wait(milliseconds);
    return finish(await receivedByClients());
  };
  const [outcome, row] = await Promise.all([send(site, requests, how), measure()]);
  return { ...readers, ...row, ...seenByClients(outcome) };
}

/** The bytes that have arrived on the open connections of the load generator, including those of running requests. */
async function receivedByClients(): Promise<number> {
  const sockets = await run(['ss', '--tcp', '--info', '--numeric', 'dport', '=', `:${s3Port}`]);
  return sum(Array.from(sockets.matchAll(/bytes_received:(\d+)/g), ([, bytes]) => Number(bytes)));
}

/** Starts requests for this long. The clock stops when all of them have ended and every block has all its copies. */
export async function measureWrites(site: Cluster, clients: Clients, milliseconds: number): Promise<ScalingRow> {
  const { objectBytes, connectionsPerNode } = clients;
  const connections = connectionsPerNode * site.nodes.length;
  const most = Math.ceil((site.nodes.length * linkBytesPerSecond * milliseconds) / 1000 / objectBytes) + connections;
  const folder = `write-${Date.now()}`;
  const keys = Array.from({ length: most }, (_, at) => `${folder}/${at}`);
  const requests = keys.map((key) => putOf(endpointOf(site), key, objectBytes));
  await untilLinksAreQuiet(site);
  const finish = startMeters(site, 'write');
  const outcome = await send(site, requests, { connections, milliseconds, limit: most });
  const seen = seenByClients(outcome);
  if (seen.failed > 0) throw new Error(`writes to ${site.nodes.length} nodes failed: ${JSON.stringify(outcome)}`);
  const [acknowledged, bytes] = [keys.slice(0, outcome.requests), outcome.requests * objectBytes];
  const ifComplete = (await hasQueuedRepairs(site)) ? undefined : finish(bytes);
  await untilCopied(site, acknowledged);
  return { ...clients, ...(ifComplete ?? finish(bytes)), ...seen };
}

/** The previous measurement may have left blocks on their way. */
async function untilLinksAreQuiet({ nodes }: Cluster): Promise<void> {
  const periodMs = 500;
  const areQuiet = async () => {
    const before = linkBytesOf(nodes).sent;
    await wait(periodMs);
    return linkBytesOf(nodes).sent - before < (0.1 * linkBytesPerSecond * periodMs) / 1000;
  };
  await until('the links to become quiet', areQuiet, { pollMs: 0 });
}

/** A write that is acknowledged before it has all its copies is in the repair queue. */
async function hasQueuedRepairs({ nodes }: Cluster): Promise<boolean> {
  return (await adminOf(nodes[0] as Machine).status({})).underReplicatedBlocks !== 0;
}

/** Asks the volumes themselves, because the repair queue also lists copies that were only late. */
async function untilCopied({ nodes }: Cluster, keys: readonly string[]): Promise<void> {
  const admin = adminOf(nodes[0] as Machine);
  const isCopied = async (key: string) => {
    const blocks = await Array.fromAsync(admin.objectLocations({ bucket, key }));
    return blocks.every((block) => block.copies.filter(({ state }) => state === 'present').length >= copies);
  };
  await mapBounded(keys, 16, (key) => until(`the copies of ${key}`, () => isCopied(key), { pollMs: 100 }));
}

function seenByClients({ p99Ms, statuses, broken, wrongLength }: PlanOutcome): Pick<ScalingRow, 'p99Ms' | 'failed'> {
  const refused = sum(Object.values(statuses)) - (statuses[200] ?? 0);
  return { p99Ms, failed: refused + broken + wrongLength };
}

/** Returns the function that ends the measurement. It takes the bytes that count. */
function startMeters({ nodes, catalog }: Cluster, operation: ScalingRow['operation']) {
  const machines = [...nodes, ...catalog];
  const direction = operation === 'read' ? 'sent' : 'received';
  // A byte passes one link between client and node. A read passes another one if the node has no copy, and a write
  // passes one for each copy that is on another node.
  const localShare = copies / nodes.length;
  const passes = 1 + (operation === 'read' ? 1 : copies) - localShare;
  const startedMs = performance.now();
  resetPeaks(nodes);
  const [linkBefore, cpuBefore] = [linkBytesOf(nodes)[direction], cpuSecondsOf(machines)];
  return (bytes: number): Omit<ScalingRow, keyof Clients | 'p99Ms' | 'failed'> => {
    const rate = bytes / ((performance.now() - startedMs) / 1000);
    return {
      nodes: nodes.length,
      operation,
      megabytesPerSecond: rate / 1e6,
      links: rate / linkBytesPerSecond,
      limitLinks: nodes.length / passes,
      traffic: (linkBytesOf(nodes)[direction] - linkBefore) / (bytes * passes),
      cpuSecondsPerGB: (cpuSecondsOf(machines) - cpuBefore) / (bytes / 1e9),
      peakRssMiBPerNode: Math.max(...nodes.map((node) => memoryMiBOf([node], 'VmHWM'))),
    };
  };
}
