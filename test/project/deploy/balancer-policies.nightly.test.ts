/** The policies of `copyset balancer` in real proxies. The servers behind them only say their names. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { proxyNames, RunningProxy, type Upstream, whyNoProxies } from './proxy.ts';

const missing = whyNoProxies();

describe.skipIf(missing).each(proxyNames)(`%s${missing ? `, skipped: ${missing}` : ''}`, (proxyName) => {
  const listeners: Server[] = [];
  const servers: Upstream[] = [];
  let folder: string;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-policies-'));
    for (const [name, weight] of Object.entries({ a: 50, b: 30, c: 20 })) {
      const server = createServer(({ url }, response) =>
        url === '/endless' ? response.write(name) : response.end(name),
      );
      listeners.push(server);
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      servers.push({ name, endpoint, metrics: endpoint, weight });
    }
  });

  afterAll(async () => {
    for (const server of listeners) server.close().closeAllConnections();
    await rm(folder, { recursive: true });
  });

  const start = (balancerPolicy: string, chosen = servers) =>
    RunningProxy.start(proxyName, { folder, servers: chosen, settings: { balancerPolicy }, isPlain: true });

  /** Returns the name of the server that has answered each request. */
  async function ask({ endpoint }: RunningProxy, count: number, query = ''): Promise<string[]> {
    const names: string[] = [];
    for (let at = 0; at < count; at++) names.push(await (await fetch(`${endpoint}/bucket/${at}${query}`)).text());
    return names;
  }

  const shares = (names: readonly string[]) => ['a', 'b', 'c'].map((name) => names.filter((n) => n === name).length);
  const about = (count: number) => expect.toSatisfy((found: number) => Math.abs(found - count) <= 2);

  test('round-robin ignores the weights', async () => {
    await using proxy = await start('round-robin');
    expect(shares(await ask(proxy, 30))).toEqual([10, 10, 10].map(about));
  });

  test('weighted meets the weights', async () => {
    await using proxy = await start('weighted');
    expect(shares(await ask(proxy, 100))).toEqual([50, 30, 20].map(about));
  });

  test('least-connections avoids a busy node', async () => {
    await using proxy = await start('least-connections');
    const reader = (await fetch(`${proxy.endpoint}/endless`)).body?.getReader();
    onTestFinished(() => reader?.cancel().catch(() => undefined));
    const busy = Buffer.from((await reader?.read())?.value ?? []).toString();
    expect(busy).toMatch(/^[abc]$/);
    expect(await ask(proxy, 20)).not.toContain(busy);
  });

  test('object-hash ignores the query, and moves only the objects of a node that has left', async () => {
    await using all = await start('object-hash');
    const before = await ask(all, 60);
    expect(shares(before)).not.toContain(0);
    expect(await ask(all, 60, '?X-Amz-Signature=1')).toEqual(before);
    await using fewer = await start('object-hash', servers.slice(1));
    expect(await ask(fewer, 60)).toEqual(before.map((name) => (name === 'a' ? expect.stringMatching(/[bc]/) : name)));
  });

  test.each(['round-robin', 'weighted', 'least-connections', 'object-hash'])(
    '%s spares a drained node',
    async (policy) => {
      const drained = servers.map((server) => ({ ...server, isDrained: server.name === 'a' }));
      await using proxy = await start(policy, drained);
      expect(new Set(await ask(proxy, 40))).toEqual(new Set(['b', 'c']));
    },
  );
});
