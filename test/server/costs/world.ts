/** The servers that the cases run against, and the data that several cases share. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { vi } from 'vitest';
import { memoize } from '../../../src/base/collections/memoize.ts';
import { GiB, MiB } from '../../../src/base/units.ts';
import { startUpstream } from '../../features/hub/mirror-setup.ts';
import { putDeepKeys, putHuge } from '../../support/costly/inputs.ts';
import { startSharedSite } from '../../support/costly/site.ts';
import { StolenEdge } from '../../support/costly/stolen-edge.ts';
import { sized } from '../../support/size.ts';
import type { Cost } from './probe.ts';

export type World = Awaited<ReturnType<typeof startWorld>>;

export const mirrorBucket = 'mirror';

export const hugeBytes = sized({ sample: 40, full: 1000 }) * GiB;

/** The bucket has the keys of `deepKey`, and before them `a-huge`, which repeats the one block of `a-seed`. */
export async function startWorld(deepKeyCount: number) {
  await using stack = new AsyncDisposableStack();
  const probes = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-probes-')), (path) => rm(path, { recursive: true }));
  stack.defer(() => void vi.unstubAllEnvs());
  vi.stubEnv('TEST_PROBE_FOLDER', probes);
  vi.stubEnv('NODE_OPTIONS', `${process.env.NODE_OPTIONS ?? ''} --import=${new URL('probe.ts', import.meta.url).href}`);
  const upstream = stack.use(await startUpstream());
  await upstream.openToEveryone();
  const mirroring = ['--hub-upstream', upstream.relay.url, '--hub-bucket', mirrorBucket];
  // Without data threads, the main thread does all the work.
  const site = stack.use(
    await startSharedSite('--threads', '0', '--webhooks', 'hook=http://127.0.0.1:1/', ...mirroring),
  );
  const { bucket } = site;
  const tenant = await site.addTeam('tenant');
  const edge = stack.use(new StolenEdge(site.grant.token));
  await tenant.ask({ method: 'PUT', path: `/${mirrorBucket}` });
  const seed = randomBytes(5 * MiB);
  await tenant.ask({ method: 'PUT', path: `/${bucket}/a-seed`, body: seed });
  await putHuge(tenant, { bucket, key: 'a-huge' }, hugeBytes, seed);
  await putDeepKeys(tenant, bucket, deepKeyCount);
  const running = stack.move();
  return { ...site, tenant, edge, probes, upstream, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

/** Returns what the work has cost each server. */
export async function measure(world: World, work: () => Promise<void>) {
  const begin = async ([server, { pid }]: [string, { readonly pid: number }]) => {
    const socket = connect(join(world.probes, String(pid)));
    await once(socket, 'readable');
    return async () => ({ server, ...((await json(socket.end())) as Cost) });
  };
  const ends = await Promise.all(Object.entries(world.servers()).map(begin));
  const [outcome] = await Promise.allSettled([work()]);
  const costs = await Promise.all(ends.map((end) => end()));
  if (outcome.status === 'rejected') throw outcome.reason;
  return costs;
}

export function newName(): string {
  return `n${randomBytes(8).toString('hex')}`;
}

/** Resolves with the path of a new bucket. */
export async function newBucket({ tenant }: World, headers = {}): Promise<string> {
  const path = `/${newName()}`;
  await tenant.ask({ method: 'PUT', path, headers });
  return path;
}

/** Resolves with the path of a copy of the huge object, in a bucket with Object Lock and therefore with versions. */
export const lockableHuge = memoize(async (world: World) => {
  const path = `${await newBucket(world, { 'x-amz-bucket-object-lock-enabled': 'true' })}/huge`;
  await world.tenant.ask({ method: 'PUT', path, headers: fromHuge(world) });
  return path;
});

export function fromHuge({ bucket }: World) {
  return { 'x-amz-copy-source': `/${bucket}/a-huge` };
}
