/** Counts the work of a site of real processes on one PostgreSQL, with the disks and racks of the simulated site. */

import { type ChildProcess, fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { disksPerNode, racksFor } from '../../test/simulation/nodes/large/large-site.ts';
import { blockBytes } from '../../test/simulation/nodes/site/node.ts';
import { S3Client } from '../../test/support/client.ts';
import { until } from '../../test/support/until.ts';
import { isWhole } from '../../test/support/whole.ts';
import { postgres } from '../../tools/engines/postgres.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import type { Reading } from './real-node.ts';
import { countsOf, type Result, type Scenario, writesPerNodePerSecond } from './results.ts';

type RealTask = { readonly nodes: number; readonly steadyMs: number; readonly dir: string };
type RealNode = { readonly child: ChildProcess; readonly directory: string; log: string };

const bucket = 'data';
/** After the last change of the layouts, nodes still compare their volumes for a while. */
const settleMs = 15_000;
const patience = { withinMs: 900_000, pollMs: 1_000 };

/** Returns the results of the scenarios `idle` and `writes`. */
export async function measureRealSite({ nodes: count, steadyMs, dir }: RealTask): Promise<Result[]> {
  await using stack = new AsyncDisposableStack();
  const { nodes, clients } = await startSite(stack, count, dir);
  const measure = async (scenario: Scenario): Promise<Result> => {
    await Promise.all(nodes.map(read));
    const startMs = performance.now();
    await wait(steadyMs);
    const simulatedMs = performance.now() - startMs;
    const readings = await Promise.all(nodes.map(read));
    const rows = readings.flatMap((reading) => reading.rows);
    const cpuMs = readings.reduce((sum, reading) => sum + reading.cpuMs, 0);
    return { nodes: count, scenario, counts: countsOf({ rows, simulatedMs, cpuMs }) };
  };
  await wait(settleMs);
  const idle = await measure('idle');
  await clients[0]?.createBucket(bucket);
  const [writes] = await Promise.all([measure('writes'), ...clients.map((client) => write(client, steadyMs))]);
  return [idle, writes];
}

/** Starts the nodes one after the other, because each of them changes the layouts. */
async function startSite(stack: AsyncDisposableStack, count: number, dir: string) {
  const folder = await mkdtemp(join(dir, 'copyset-bench-scale-'));
  stack.defer(() => rm(folder, { recursive: true }));
  const database = stack.adopt(await postgres.start(), (server) => server.stop());
  const secret = join(folder, 'secret');
  await writeFile(secret, serviceKey.secretAccessKey);
  const [nodes, clients] = [[] as RealNode[], [] as S3Client[]];
  for (let at = 0; at < count; at++) {
    console.error(`starting node ${at + 1} of ${count}`);
    const node = startNode(stack, join(folder, `node${at + 1}`), [
      ...['--catalog', String(database.options.catalog), '--volumes', String(disksPerNode), '--threads', '0'],
      ...['--node-name', `node${at + 1}`, '--rack', `rack${(at % racksFor(count)) + 1}`, '--memory-bytes', '256MiB'],
      ...['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'],
      ...['--root-access-key-id', serviceKey.accessKeyId, '--root-secret-key-file', secret],
    ]);
    nodes.push(node);
    await until(`node${at + 1} to start`, async () => (await statusOf(node)) !== undefined, patience);
  }
  for (const node of nodes) {
    const isSafe = async () => {
      const status = await statusOf(node);
      const active = status?.volumes.filter(({ state }) => state === 'active').length;
      if (active !== count * disksPerNode || !isWhole(status?.safety) || status.isRebalancing === true) return false;
      clients.push(stack.use(new S3Client({ ...serviceKey, endpoint: status.endpoint })));
      return true;
    };
    await until(`${node.directory} to report that the data is safe`, isSafe, patience);
  }
  return { nodes, clients };
}

function startNode(stack: AsyncDisposableStack, directory: string, args: readonly string[]): RealNode {
  const program = new URL('./real-node.ts', import.meta.url);
  const child = fork(program, ['serve', '--dir', directory, ...args], { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
  const node = { child, directory, log: '' };
  child.stderr?.on('data', (text: Buffer) => {
    node.log = `${node.log}${text.toString()}`.slice(-3_000);
  });
  const ended = once(child, 'exit');
  stack.defer(async () => {
    child.kill('SIGKILL');
    await ended;
  });
  return node;
}

/** Resolves with undefined while the node is starting. */
async function statusOf({ child, directory, log }: RealNode) {
  if (!child.connected) throw new Error(`the node in ${directory} has ended\n${log}`);
  try {
    return await connectAdmin(directory).status({});
  } catch {
    return undefined;
  }
}

async function read({ child }: RealNode): Promise<Reading> {
  child.send('read');
  const [reading] = await once(child, 'message', { signal: AbortSignal.timeout(patience.withinMs) });
  return reading as Reading;
}

/** Writes at the pace of the simulation's clients, however long each write takes. */
async function write(client: S3Client, forMs: number): Promise<void> {
  const pauseMs = 1_000 / writesPerNodePerSecond;
  const offsetMs = Math.random() * pauseMs;
  const put = async (at: number) => {
    await wait(offsetMs + at * pauseMs);
    await client.put(bucket, randomBytes(8).toString('hex'), randomBytes(blockBytes));
  };
  await Promise.all(Array.from({ length: forMs / pauseMs }, (_, at) => put(at)));
}
