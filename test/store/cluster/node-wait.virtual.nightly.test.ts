/** `node wait` lets a node stop only if the others can serve all data. */
import { randomBytes } from 'node:crypto';
import { rename } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { commandOn, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

describe('node wait', () => {
  const catalog = withEtcd();

  test('waits for repairs although a disk of its node is offline, and refuses if waiting cannot help', async () => {
    await using site = await ServedSite.create(catalog('wait'));
    const start = (name: string, ...args: string[]) => site.start(name, { args: ['--volumes', '2', ...args] });
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    const wait = (node: ServedNode, ...args: string[]) => commandOn(node, 'node', 'wait', '--timeout', ...args);
    await untilSettled(b, { volumes: { length: 6 } });
    await commandOn(b, 'bucket', 'create', 'scratch', '--copies', '1');
    expect((await wait(b, '90s')).text).toContain('Waiting does not help');
    expect(await wait(b, '90s', '--force')).toMatchObject({ code: 0 });
    await commandOn(b, 'bucket', 'rm', 'scratch');

    await commandOn(b, 'bucket', 'create', 'models', '--erasure', '3+3');
    await a.stop();
    const objects = Array.from({ length: 40 }, () => randomBytes(300_000));
    for (const [at, body] of objects.entries()) await b.client.put('models', `${at}`, body);
    const slow = await start('a', '--repair-rate', '1KiB');
    const path = (await b.status()).volumes.find(({ node }) => node === 'b')?.path ?? '';
    await rename(path, `${path}-away`);
    const offline = async () => (await b.status()).volumes.filter(({ state }) => state !== 'active');
    await expect.poll(offline, waiting).toMatchObject([{ path }]);
    const refusal = 'Without node b, some data could not be read';
    expect((await wait(b, '1ms', '--force')).text).toContain(`Do not stop this node yet: ${refusal}`);
    expect((await commandOn(b, 'node', 'maintenance', 'on', 'b')).text).toContain(refusal);

    await slow.stop();
    await start('a');
    expect(await wait(b, '90s')).toMatchObject({ code: 0 });
    await b.stop('SIGKILL');
    for (const [at, body] of objects.entries())
      expect((await c.client.get('models', `${at}`))?.body.equals(body)).toBe(true);
  });
});
