/** Twenty contenders increase a counter under a lock, with versioning, while the nodes are killed in turn. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Lock } from '../../../src/clients/s3/locks.ts';
import { waiting } from '../../store/cluster/operated-site.ts';
import { startVirtualNodes, type VirtualNode } from '../../store/cluster/virtual-nodes.ts';
import type { S3Answer, S3Client } from '../../support/client.ts';
import { sized } from '../../support/size.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { fenceOf, locksAt } from './support.ts';

const contenders = 20;
const kills = sized({ sample: 1, full: 6 });
const stepsBetweenKills = sized({ sample: 10, full: 30 });

/** Each version of the counter names the grant that has written it. */
type Counter = { readonly count: number; readonly token: number };

/** Repeats a request at one node after the other, until one of them gives a final answer. */
async function askAny(clients: readonly S3Client[], request: Parameters<S3Client['ask']>[0]): Promise<S3Answer> {
  for (let at = 0; ; at++) {
    const answer = await clients[at % clients.length]?.ask(request).catch(() => undefined);
    if (answer !== undefined && answer.status < 500) return answer;
    await sleep(50);
  }
}

async function read(clients: readonly S3Client[], query = ''): Promise<Counter> {
  const { body } = await askAny(clients, { method: 'GET', target: `/models/counter${query}` });
  return JSON.parse(body.toString()) as Counter;
}

test(`twenty contenders keep a counter exact during ${kills} kills of nodes`, async () => {
  await using site = await startVirtualNodes(3);
  const all = site.nodes.map(({ s3 }) => s3);
  await site.nodes[0].s3.createBucket('models');
  await site.nodes[0].s3.enableVersioning('models');
  await site.nodes[0].s3.put('models', 'counter', Buffer.from(JSON.stringify({ count: 0, token: 0 })));
  const acknowledged: Counter[] = [];
  let [isOver, refused, grants] = [false, 0, 0];

  const increase = async (clients: readonly S3Client[], lock: Lock, beforeWrite?: () => Promise<unknown>) => {
    const next = { count: (await read(clients)).count + 1, token: lock.token };
    await beforeWrite?.();
    const body = Buffer.from(JSON.stringify(next));
    const { status } = await askAny(clients, {
      method: 'PUT',
      target: '/models/counter',
      body,
      headers: fenceOf(lock),
    });
    expect([200, 412]).toContain(status);
    if (status === 200) acknowledged.push(next);
    else refused += 1;
  };
  const contend = async (number: number) => {
    const nodes = site.nodes.map((_, at) => site.nodes[(number + at) % 3] as VirtualNode);
    const clients = nodes.map(({ s3 }) => s3);
    const [endpoint = '', ...others] = nodes.map((node) => node.endpoint);
    const connect = () => locksAt({ ...site.key, endpoint }, ...others);
    let locks = connect();
    while (!isOver) {
      const lock = await locks.acquire('models', 'counter', { ttlMs: 2_000 });
      // Some holders stop renewing, and write when others have gone on.
      const stall = async () => {
        locks.close();
        locks = connect();
        const seen = acknowledged.length;
        while (acknowledged.length < seen + 2 && !isOver) await sleep(20);
      };
      if (!isOver) await increase(clients, lock, ++grants % 40 === 5 ? stall : undefined);
      await lock.release();
    }
  };
  const afterSteps = () =>
    expect.poll(() => acknowledged.length, waiting).toBeGreaterThan(acknowledged.length + stepsBetweenKills);
  const killNodes = async () => {
    for (let kill = 0; kill < kills; kill++) {
      await afterSteps();
      await site.nodes[kill % 3]?.kill();
      await afterSteps();
      if (kill === kills - 1) break;
      await site.restartNodes();
      await untilSafe(site);
    }
    isOver = true;
  };
  await Promise.all([killNodes(), ...Array.from({ length: contenders }, (_, number) => contend(number))]);

  const survivor = site.nodes.find(({ isRunning }) => isRunning) as VirtualNode;
  const history: Counter[] = [];
  for (const id of (await versionIds(survivor.s3)).toReversed()) history.push(await read(all, `?versionId=${id}`));
  // A write whose reply was lost is repeated, so the same grant may have written two equal versions.
  const steps = [...new Map(history.map((each) => [JSON.stringify(each), each])).values()];
  expect(steps.map(({ count }) => count)).toEqual(steps.map((_, at) => at));
  expect(history.map(({ token }) => token)).toEqual(history.map(({ token }) => token).toSorted((a, b) => a - b));
  expect(acknowledged.map(({ count }) => steps[count])).toEqual(acknowledged);
  expect(refused).toBeGreaterThan(0);
});

/** Returns the counter's versions, the newest first. */
async function versionIds(client: S3Client): Promise<string[]> {
  const ids: string[] = [];
  for (let marker = ''; ; marker = `&version-id-marker=${ids.at(-1)}`) {
    const target = `/models?${marker && 'key-marker=counter'}${marker}${marker && '&'}versions=`;
    const page = (await client.ask({ method: 'GET', target })).body.toString();
    ids.push(...[...page.matchAll(/<VersionId>(\w+)</g)].map(([, id = '']) => id));
    if (!page.includes('<IsTruncated>true')) return ids;
  }
}
