/** Nodes without disks share the volumes in a storage engine, and hand them to each other. */

import { randomBytes } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { hourMs } from '../../../src/base/units.ts';
import { S3Client } from '../../support/client.ts';
import { launchDev, whenReady } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { launchSingleEtcd } from './machines/databases.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const waiting = { timeout: 60_000, interval: 250 };

describe('nodes without disks', () => {
  /** The volumes are in one engine, so every block has one copy, and no request can avoid its volume. */
  async function siteOnEngine(stack: AsyncDisposableStack, names = ['v1', 'v2', 'v3', 'v4']) {
    const network = stack.use(new VirtualNetwork());
    const site = stack.use(await ServedSite.create(launchSingleEtcd(await network.add('db'))));
    const { address, local, under } = await network.add('engine');
    const engine = await whenReady(launchDev(local, ['--volumes', '1', '--listen', `${address}:9000`], { under }));
    const volumes = names.map(await volumesIn(engine.ready, site.folder)).join();
    const start = async (name: string, ...more: string[]) => {
      const machine = await network.add(name);
      return { ...(await site.start(name, { args: ['--volumes', volumes, ...more], machine })), machine };
    };
    return { start, engine };
  }

  const ownersOf = async (node: ServedNode) =>
    (await node.status()).volumes.map(({ node, state }) => (state === 'active' ? (node ?? '') : state)).toSorted();

  async function writeAndRead(writer: ServedNode, reader: ServedNode, prefix: string): Promise<void> {
    const check = async (at: number) => {
      const body = randomBytes(300_000);
      await writer.client.put('models', `${prefix}-${at}`, body);
      expect((await reader.client.get('models', `${prefix}-${at}`))?.body.equals(body)).toBe(true);
    };
    await Promise.all(Array.from({ length: 12 }, (_, at) => check(at)));
  }

  test('share the volumes, read directly, and no request fails while volumes change hands', async () => {
    await using stack = new AsyncDisposableStack();
    const { start } = await siteOnEngine(stack);
    const first = await start('first');
    await first.client.createBucket('models');
    const second = await start('second');
    do {
      await writeAndRead(second, first, 'moving');
      await wait(100);
    } while ((await ownersOf(second)).join() !== 'first,first,second,second');
    await expect
      .poll(() => first.status(), waiting)
      .toMatchObject({ copies: 1, survives: { nodesForReads: 1, nodesForWrites: 1 } });

    const readsOf = async ({ metrics }: ServedNode) => {
      const lines = (await (await fetch(`${metrics}/metrics`)).text()).split('\n');
      return lines.filter((line) => /^copyset_volume_read_seconds_count.* [1-9]/.test(line)).join('\n');
    };
    await writeAndRead(first, first, 'own');
    const before = await readsOf(first);
    expect(before).not.toBe('');
    await writeAndRead(first, second, 'direct');
    expect(await readsOf(first)).toBe(before);

    await first.stop('SIGKILL');
    await writeAndRead(second, second, 'after-kill');
    const third = await start('third');
    await expect.poll(() => ownersOf(third), waiting).toEqual(['second', 'second', 'third', 'third']);
    await Promise.all([second.stop(), writeAndRead(third, third, 'during-stop')]);
    expect(await third.client.list('models')).toHaveLength(5 * 12);
  });

  test('the next owner opens a volume only once', async () => {
    await using stack = new AsyncDisposableStack();
    const { start, engine } = await siteOnEngine(stack, ['v1']);
    const client = stack.use(new S3Client(engine.ready));
    // Each opening takes a new token, and counts its renewals from the beginning.
    const lease = async () =>
      JSON.parse(String((await client.get('volumes', 'v1/owner.json'))?.body).split('\n')[0] ?? '');
    const first = await start('first');
    const second = await start('second');
    const { token } = await lease();
    await first.stop('SIGKILL');
    await expect.poll(lease, waiting).toSatisfy((now) => now.token > token && now.renewal > 8);
    expect([(await lease()).token, await ownersOf(second)]).toEqual([token + 1, ['second']]);
  });

  test('a node whose clock is too wrong for the engine hands over its volumes', async () => {
    await using stack = new AsyncDisposableStack();
    const { start } = await siteOnEngine(stack);
    const wrong = await start('wrong');
    await wrong.client.createBucket('models');
    const right = await start('right');
    await expect.poll(() => ownersOf(right), waiting).toEqual(['right', 'right', 'wrong', 'wrong']);
    wrong.machine.setClock(5 * hourMs);
    await expect.poll(() => ownersOf(right), waiting).toEqual(['right', 'right', 'right', 'right']);
    await writeAndRead(right, right, 'alone');
  });

  test('if a firewall blocks the node ports, one node gets all volumes, and the other one takes over', async () => {
    await using stack = new AsyncDisposableStack();
    const { start } = await siteOnEngine(stack);
    const blocked = ['--node-listen', '127.0.0.1:0', '--node-address', '127.0.0.1:1'];
    const nodes = await Promise.all([start('a', ...blocked), start('b', ...blocked)]);
    const hasAll = async (node: ServedNode) => (await ownersOf(node)).every((owner) => owner === node.name);
    await expect.poll(() => Promise.all(nodes.map(hasAll)), waiting).toContain(true);
    const [serving, spare] = (await hasAll(nodes[0])) ? nodes : [nodes[1], nodes[0]];
    await serving.client.createBucket('models');
    await writeAndRead(serving, serving, 'first');
    expect((await serving.status()).problems).toContainEqual(
      expect.stringContaining('check the network and firewalls'),
    );
    expect((await fetch(`${spare.metrics}/readyz`)).status).toBe(503);

    await serving.stop('SIGKILL');
    await expect.poll(async () => (await fetch(`${spare.metrics}/readyz`)).status, waiting).toBe(200);
    await writeAndRead(spare, spare, 'second');
  });
});
