/** A coded bucket on seven nodes, which lose one for good and then as many as the code allows, and one more. */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { trace } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { commandOn, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const remaining = ['a', 'b', 'c', 'd', 'e', 'f'];
/** Without a pair, reads rely on the fragments of the other four nodes. Only the full size thus reads from all six. */
const pairs = [0, 2, 4].slice(0, sized({ sample: 1, full: 3 })).map((at) => remaining.slice(at, at + 2));
const args = ['--volumes', '1', '--node-lost-after', '15s'];

describe('seven nodes with 4+2', () => {
  const catalog = withEtcd();

  test('repair an erased node, then survive any two more, and lose nothing with a third', async () => {
    await using site = await ServedSite.create(catalog('coded'));
    const running = new Map<string, ServedNode>();
    // Each check of the objects thus uses a process that has not read them before, so its cache is empty.
    const any = () => present(running.values().next().value, 'a running node');
    const start = (names: readonly string[]) =>
      Promise.all(names.map(async (name) => running.set(name, await site.start(name, { args }))));
    const kill = async (names: readonly string[]) => {
      trace(`killing ${names.join()}`);
      await Promise.all(names.map(async (name) => running.get(name)?.stop('SIGKILL')));
      for (const name of names) running.delete(name);
    };
    const sizes = [1, 50_000, 9 * 2 ** 20, ...Array<number>(30).fill(200_000)];
    const objects = new Map(sizes.map((bytes, at) => [`object-${at}`, randomBytes(bytes)]));
    const expectObjects = async () => {
      for (const [key, body] of objects)
        expect((await any().client.get('models', key))?.body.equals(body), key).toBe(true);
    };
    const untilTwoMayStop = () => untilSettled(any(), { survives: { nodesForReads: 2 } });

    await start([...remaining, 'g']);
    await untilSettled(any());
    expect(await commandOn(any(), 'bucket', 'create', 'models', '--erasure', '4+2')).toMatchObject({ code: 0 });
    for (const [key, body] of objects) await any().client.put('models', key, body);
    await untilTwoMayStop();

    const erased = present(running.get('g'), 'node g').directory;
    await kill(['g']);
    await rm(erased, { recursive: true });
    await expect.poll(async () => (await any().status()).problems.join(), waiting).toContain('Node g was given up');
    await untilTwoMayStop();

    for (const pair of pairs) {
      await kill(pair);
      await expectObjects();
      await start(pair);
      await untilTwoMayStop();
    }

    await kill(['a', 'b', 'c']);
    await expect.poll(async () => (await any().status()).summary, waiting).toContain('Data is unreadable');
    await start(['c']);
    await expect.poll(() => any().status(), waiting).toMatchObject({ safety: 'degraded', lost: { objects: 0 } });
    await expectObjects();

    await start(['a', 'b']);
    await untilTwoMayStop();
    expect(await commandOn(any(), 'scrub', '--deep')).toMatchObject({ code: 0 });
  });
});
