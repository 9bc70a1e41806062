/** A store whose nodes run on machines of their own, and the load that is sent to it. */
import { join } from 'node:path';
import type { Machine } from '../../test/store/cluster/machines/machine.ts';
import type { Network } from '../../test/store/cluster/machines/network.ts';
import { S3Client } from '../../test/support/client.ts';
import { until } from '../../test/support/until.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { type PlannedRequest, writePlan } from '../load/plan.ts';
import { loadProgram, type PlanOutcome, type PlanRun, runPlan } from '../load/program.ts';
import { cacheFolder } from '../peers/packages.ts';
import { noTimeLimitMs } from '../run/preload.ts';
import { objectsBefore, putOf } from '../run/requests.ts';
import type { Workload } from '../run/workload.ts';

export type Cluster = {
  /** Its name in tables. */
  readonly title: string;
  readonly network: Network;
  /** The machines that serve the S3 API. */
  readonly nodes: readonly Machine[];
  /** The machines of a separate database. */
  readonly catalog: readonly Machine[];
  /** The certificate of the S3 API in PEM, if it uses TLS. */
  readonly ca?: string | undefined;
  /** Its reads are not measured, because they equal those of another contender. */
  readonly onlyWrites?: boolean;
};

export const s3Port = 9000;

export async function addNodes(network: Network, count: number): Promise<readonly Machine[]> {
  const nodes = await Promise.all(Array.from({ length: count }, (_, at) => network.add(`node${at + 1}`)));
  await network.useCubic();
  return nodes;
}

/** Requests are signed for the first node. All nodes accept its name in the Host header, as behind a load balancer. */
export function endpointOf({ nodes }: Cluster): HttpEndpoint {
  return { host: nodes[0]?.address ?? '', port: s3Port, ...serviceKey };
}

/** Creates the bucket, and waits until every node has accepted an object. */
export async function untilWritable({ title, nodes, ca }: Cluster): Promise<void> {
  for (const node of nodes) {
    using client = new S3Client({
      ...serviceKey,
      endpoint: `${ca ? 'https' : 'http'}://${node.address}:${s3Port}`,
      ca,
    });
    let failure: unknown;
    const accepts = async () => {
      if (node === nodes[0]) await client.createBucket(bucket).catch(() => undefined); // The PUT shows if it exists.
      failure = await client.put(bucket, `first/${node.name}`, Buffer.alloc(8192, node.name)).then(
        () => undefined,
        (error: unknown) => error,
      );
      return failure === undefined;
    };
    await until(`${title} to start`, accepts, { withinMs: 30_000 }).catch(() => {
      throw new Error(`${node.name} of ${title} accepts no object: ${String(failure)}\n${node.log.slice(-3_000)}`);
    });
  }
}

type Sending = Pick<PlanRun, 'connections' | 'cuts' | 'limit'> & { readonly milliseconds?: number };

/** Spreads the connections over the nodes. Without `milliseconds`, each request is sent once. */
export async function send(cluster: Cluster, requests: readonly PlannedRequest[], how: Sending): Promise<PlanOutcome> {
  const plan = join(cluster.network.folder, 'plan');
  await writePlan(plan, requests);
  const hosts = cluster.nodes.map(({ address }) => address);
  const once = how.milliseconds === undefined ? { limit: requests.length } : {};
  const run = {
    plan,
    hosts,
    port: s3Port,
    isTls: cluster.ca !== undefined,
    milliseconds: noTimeLimitMs,
    ...once,
    ...how,
  };
  return await runPlan(loadProgram(cacheFolder()), run, { signal: new AbortController().signal });
}

/** Uploads the objects that the workload reads. */
export async function upload(cluster: Cluster, workload: Workload): Promise<void> {
  const requests = objectsBefore(workload).map((key) => putOf(endpointOf(cluster), key, workload.bytes));
  if (requests.length === 0) return;
  const outcome = await send(cluster, requests, { connections: workload.bytes < 100_000 ? 48 : 6 });
  if (outcome.requests < requests.length)
    throw new Error(`${cluster.title} did not accept the objects for ${workload.name}: ${JSON.stringify(outcome)}`);
}
