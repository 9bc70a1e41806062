/** The S3 service below a site answers every request after three seconds. */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { UnrulyProxy } from '../../support/unruly-proxy.ts';
import { whole } from '../../support/whole.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const waiting = { timeout: 240_000, interval: 500 };

/** Every block has one copy, so no request can avoid its volume. */
async function siteBehindProxy(stack: AsyncDisposableStack) {
  const etcd = stack.adopt(await startEtcd(), (started) => started.stop());
  const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/slow`));
  const { ready } = stack.use(await startDev(join(site.folder, 'engine'), '--volumes', '1'));
  const proxy = stack.adopt(await UnrulyProxy.start(Number(new URL(ready.endpoint).port)), (each) => each.close());
  const args = [
    '--volumes',
    ['v1', 'v2'].map(await volumesIn({ ...ready, endpoint: proxy.endpoint }, site.folder)).join(),
  ];
  const slowDown = () => {
    proxy.before = () => wait(3_000);
  };
  return { start: (name: string) => site.start(name, { args }), slowDown };
}

const ownersOf = async (node: ServedNode) =>
  (await node.status()).volumes.map(({ node, state }) => (state === 'active' ? (node ?? '') : state)).toSorted();

/** Small blocks go into packs, and large ones into objects of their own. */
async function writeAndRead(writer: ServedNode, reader: ServedNode, prefix: string): Promise<void> {
  const check = async (bytes: number, at: number) => {
    const [key, body] = [`${prefix}-${at}`, randomBytes(bytes)];
    await writer.client.put('models', key, body);
    expect((await reader.client.get('models', key))?.body.equals(body)).toBe(true);
  };
  await Promise.all([1_000, 20_000, 300_000, 1_200_000].map(check));
}

describe('a site on a slow engine', () => {
  test('fails no request when the engine slows down, and reports no problem', async () => {
    await using stack = new AsyncDisposableStack();
    const { start, slowDown } = await siteBehindProxy(stack);
    const [a, b] = await Promise.all([start('a'), start('b')]);
    await a.client.createBucket('models');
    await expect.poll(() => Promise.all([a, b].map(ownersOf)), waiting).toEqual(Array(2).fill(['a', 'b']));
    await writeAndRead(a, b, 'quick');
    slowDown();
    let isDone = false;
    const watch = async (node: ServedNode) => {
      while (!isDone) {
        expect(await node.status()).toMatchObject({ safety: whole, problems: [] });
        await wait(500);
      }
    };
    const work = Promise.all([writeAndRead(a, b, 'from-a'), writeAndRead(b, a, 'from-b')]).finally(() => {
      isDone = true;
    });
    await Promise.all([work, watch(a), watch(b)]);
    expect(await ownersOf(a)).toEqual(['a', 'b']);
  });

  test('starts, moves no volume to a new node, and survives the crash of the owner', async () => {
    await using stack = new AsyncDisposableStack();
    const { start, slowDown } = await siteBehindProxy(stack);
    slowDown();
    const a = await start('a');
    await expect.poll(() => ownersOf(a), { ...waiting, interval: 2_000 }).toEqual(['a', 'a']);
    await a.client.createBucket('models');
    const b = await start('b');
    await writeAndRead(b, a, 'first');
    expect(await ownersOf(b)).toEqual(['a', 'a']);
    await a.stop('SIGKILL');
    await expect.poll(async () => (await b.status()).summary, waiting).toContain('being opened');
    const safeties = new Set<string>();
    const watch = async () => {
      const { safety } = await b.status();
      return safeties.add(safety) && safety;
    };
    await expect.poll(watch, waiting).toEqual(whole);
    expect([...safeties]).not.toContain('lost');
    expect(await b.client.get('models', 'first-0')).toBeDefined();
    await writeAndRead(b, b, 'second');
  });
});
