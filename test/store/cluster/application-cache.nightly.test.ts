/** The application cache in a site of three nodes with two Redis tiers, while a node and a Redis server are killed. */

import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { connectCache } from '../../../src/clients/s3/cache/client.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startRedis, whyNoRedis } from '../../../tools/engines/redis.ts';
import { runWithText } from '../../support/run-command.ts';
import { untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const missing = whyNoEtcd() ?? whyNoRedis();
/** Otherwise, reads would be served from the page cache of the volumes. */
const under = ['env', `NODE_OPTIONS=--import=${new URL('../../support/without-koffi.mjs', import.meta.url).href}`];

async function tierHits(nodes: readonly ServedNode[]): Promise<number> {
  const statuses = await Promise.all(nodes.map((node) => node.status()));
  return statuses.flatMap(({ cacheTiers }) => cacheTiers).reduce((sum, { hits }) => sum + hits, 0);
}

describe.skipIf(missing !== undefined)(`the application cache${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('keeps its values, and no deleted or expired one returns', { timeout: 300_000 }, async () => {
    const tiers = await Promise.all([startRedis(), startRedis()]);
    onTestFinished(async () => void (await Promise.all(tiers.map((tier) => tier.stop()))));
    await using site = await ServedSite.create(catalog('values'));
    const urls = tiers.flatMap(({ port }) => ['--cache', `redis://127.0.0.1:${port}?timeout=5s`]);
    const start = (name: string) => site.start(name, { args: ['--volumes', '1', ...urls], under });
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    await untilSettled(a);
    const hosts = await Promise.all([a, b, c].map(async (node) => (await node.status()).endpoint));
    const clientOf = (...only: readonly string[]) => {
      const client = connectCache({ hosts: only, credentials: site.key });
      onTestFinished(() => client.close());
      return client;
    };
    const [cache, ...direct] = [clientOf(...hosts), ...hosts.map((host) => clientOf(host))];

    const environment = { AWS_ACCESS_KEY_ID: site.key.accessKeyId, AWS_SECRET_ACCESS_KEY: site.key.secretAccessKey };
    const commandOn = async ({ directory }: ServedNode, ...args: readonly string[]) => {
      const { code, out, err } = await runWithText([...args, '--dir', directory], environment);
      return { code, text: (out + err).replaceAll(/\s+/g, ' ') };
    };
    const noBucket = await commandOn(b, 'cache', 'get', 'results/file');
    expect(noBucket).toMatchObject({ code: 2, text: expect.stringContaining('bucket create results --expire-days 1') });
    await commandOn(b, 'bucket', 'create', 'results', '--expire-days', '1');
    await writeFile(join(site.folder, 'value'), 'a result');
    await commandOn(b, 'cache', 'set', 'results/file', join(site.folder, 'value'), '--ttl', '1h');
    expect(await commandOn(c, 'cache', 'get', 'results/file')).toEqual({ code: 0, text: 'a result' });
    expect((await commandOn(c, 'lifecycle', 'explain', 'results', '--within', '2d')).text).toContain(
      'deletes objects 1',
    );
    await commandOn(b, 'cache', 'rm', 'results/file');
    expect((await commandOn(c, 'cache', 'get', 'results/file', '--hosts', hosts.join())).code).toBe(4);

    const values = new Map<string, Uint8Array | undefined>();
    const set = async (key: string, ttlMs = 3_600_000) => {
      values.set(key, new Uint8Array(randomBytes(20_000)));
      await cache.set(key, values.get(key) as Uint8Array, { ttlMs });
    };
    const hex = (value: Uint8Array | undefined) => value && Buffer.from(value).toString('hex');
    const check = async (client = cache) => {
      for (const [key, value] of values) expect(hex(await client.get(key)) === hex(value), key).toBe(true);
    };
    const keysOf = (kind: string) => Array.from({ length: 5 }, (_, at) => `results/${kind}/${at}`);
    for (const key of ['kept', 'deleted', 'replaced', 'expired'].flatMap(keysOf)) await set(key);
    for (const client of direct) await check(client);
    expect(await tierHits([a, b, c])).toBeGreaterThan(0);
    // The same content is stored again, so the tiers and the memory of the nodes have it when it expires.
    for (const key of keysOf('expired')) await cache.set(key, values.get(key) as Uint8Array, { ttlMs: 2_000 });

    await Promise.all([a.stop('SIGKILL'), tiers[0].kill()]);
    for (const key of keysOf('kept')) expect(hex(await cache.get(key))).toBe(hex(values.get(key)));
    for (const key of keysOf('deleted')) await cache.delete(key);
    for (const key of keysOf('replaced')) await set(key);
    await expect.poll(() => cache.get('results/expired/4'), waiting).toBeUndefined();
    for (const key of ['deleted', 'expired'].flatMap(keysOf)) values.set(key, undefined);
    for (const client of direct.slice(1)) await check(client);

    // A lifecycle rule frees the space, whichever node is the coordinator now.
    const rule = '<Prefix>expired/</Prefix><Status>Enabled</Status><Expiration><Date>2020-01-01</Date></Expiration>';
    const body = Buffer.from(`<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`);
    await b.client.ask({ method: 'PUT', target: '/results?lifecycle', body });
    await expect.poll(() => c.client.get('results', 'expired/4'), waiting).toBeUndefined();

    // The node returns with its old blocks, and the second tier has had all old values throughout.
    const [returned] = await Promise.all([start('a'), tiers[0].restart()]);
    await check(clientOf((await returned.status()).endpoint));
  });
});
