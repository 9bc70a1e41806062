/** `copyset balancer haproxy --second-site`: which sites it accepts, and where HAProxy then sends a request. */

import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { resolveOptions } from '../../../src/base/config/resolve.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { settingNames } from '../../../src/clients/balancer/balancer.ts';
import { haproxy } from '../../../src/clients/balancer/haproxy.ts';
import { balancerOptions } from '../../../src/clients/balancer/options.ts';
import { joinPools, poolOf } from '../../../src/clients/balancer/pool.ts';
import { StoreReadiness, serveObservability } from '../../../src/server/monitoring/serve-observability.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startLocalPair } from '../../features/sites/protected-pair.ts';
import type { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { RunningProxy } from './proxy.ts';

const missing = whyNoEtcd() ?? installIfPossible('haproxy', 'haproxy');

/** A site whose state the test sets. It answers every request with its name. */
async function startNamedSite(name: string) {
  const state = { isActive: false, isReady: true };
  const readiness = new StoreReadiness();
  readiness.serve(() => [state.isReady ? undefined : 'not ready']);
  readiness.checkActive = async () => (state.isActive ? undefined : 'not active');
  const listen = { host: '127.0.0.1', port: 0 };
  const checks = await serveObservability({ listen, readiness, scrape: async () => '', log: silentLog });
  const server = createServer((_, response) => response.end(name));
  await once(server.listen(listen), 'listening');
  onTestFinished(() => checks.close().then(() => server[Symbol.asyncDispose]()));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const pool = await poolOf([{ name, isLeaving: false, backend: { endpoint, metrics: checks.url, weight: 100 } }]);
  return Object.assign(state, { pool });
}

async function printFor(first: TestSite, second: TestSite, ...args: readonly string[]) {
  const urlOf = async ({ admin }: TestSite) => (await admin.status({})).admin ?? '';
  const { accessKeyId, secretAccessKey } = first.server.credentials;
  const { code, out, err } = await runWithText(
    ['balancer', 'haproxy', '--admin-url', await urlOf(first), '--second-site', await urlOf(second), ...args],
    { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey },
  );
  return { code, text: code === 0 ? out : err.replaceAll(/\s+/g, ' ') };
}

describe.skipIf(missing)(`HAProxy in front of two sites${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('requests go to the active site, and during each failover to the one that takes over', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-balancer-pair-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const [east, west] = [await startNamedSite('east'), await startNamedSite('west')];
    const write = async (balancerListen: string) => {
      const settings = resolveOptions(balancerOptions, settingNames, {
        given: { balancerListen, secondSite: 'https://west:9003' },
      });
      return haproxy.render(joinPools(east.pool, west.pool), settings);
    };
    east.isActive = true;
    await using proxy = await RunningProxy.start('haproxy', { folder, servers: [], isPlain: true, write });
    const ask = async () => await (await fetch(proxy.endpoint)).text();
    // The answers must stay the same for longer than HAProxy needs to notice a change.
    const expectAt = async (name: string) => {
      let sinceMs = performance.now();
      const steadyMs = async () => {
        if ((await ask()) !== name) sinceMs = performance.now();
        return performance.now() - sinceMs;
      };
      await expect.poll(steadyMs, { message: `requests go to ${name}` }).toBeGreaterThan(2_500);
    };
    await expectAt('east');
    for (const [from, to, name] of [
      [east, west, 'west'],
      [west, east, 'east'],
    ] as const) {
      // The old site is cut off from the other one and from the arbiter, but HAProxy still reaches it.
      from.isActive = false;
      await expectAt(name);
      // If the other site is the one that has failed, the active one gets the requests while it releases its standby.
      to.isReady = false;
      await expectAt(name === 'west' ? 'east' : 'west');
      Object.assign(to, { isReady: true, isActive: true });
      await expectAt(name);
    }
  });

  test('a pair is checked without a bucket, and other sites only with one', async () => {
    await using pair = await startLocalPair({ metricsListen: '127.0.0.1:0' });
    const { east, west } = pair;
    const printed = (text: string) => ({ code: 0, text: expect.stringContaining(text) });
    const refused = (text: string) => ({ code: 2, text: expect.stringContaining(text) });
    expect(await printFor(east, west)).toEqual(printed('uri /readyz?active '));
    expect(await printFor(west, east)).toEqual(printed('uri /readyz?active '));
    expect(await printFor(east, west, '--bucket', 'runs')).toEqual(refused('leave out --bucket'));
    expect(await printFor(east, east)).toEqual(refused('the same nodes'));
    const check = async ({ admin }: TestSite) =>
      (await fetch(`${(await admin.status({})).metrics}/readyz?active`)).status;
    await expect.poll(async () => [await check(east), await check(west)]).toEqual([200, 503]);

    await east.admin.protectSites({ stop: true, force: true });
    await expect.poll(() => printFor(east, west)).toEqual(refused('`copyset site protect east west` at site east'));
    expect(await printFor(east, west, '--bucket', 'runs')).toEqual(printed('uri /readyz?bucket=runs '));
    await expect.poll(async () => [await check(east), await check(west)]).toEqual([503, 503]);

    await west.admin.leaveGroup({ force: true });
    expect(await printFor(east, west, '--bucket', 'runs')).toEqual(refused('the site of --second-site is in no group'));
  });
});
