/** Sets limits and reads usage in a group of two sites. Site `b` serves S3 in threads, and forwards its writes. */
import { randomBytes } from 'node:crypto';
import { AwsClient } from 'aws4fetch';
import { afterAll, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { policy as policyOf } from '../admin/remote-store.ts';
import { callSts, type Key, roleParameters } from '../openid/support.ts';

const MiB = 2 ** 20;
const policy = policyOf({ Action: ['s3:*', 'admin:createKey', 'admin:setKey'] });
const patiently = { timeout: 20_000, interval: 20 };
const running = new AsyncDisposableStack();
afterAll(() => running.disposeAsync());

const a = running.use(await TestSite.start('a', { threads: 0 }));
const b = running.use(await TestSite.start('b', { threads: process.platform === 'linux' ? 2 : 0 }));
await a.admit(b);
await a.admin.createBucket({ bucket: 'shared' });
await a.admin.replicateBucket({ bucket: 'shared', sites: ['a', 'b'] });

const run = (site: TestSite, ...args: readonly string[]) => runCommand([...args, '--dir', site.directory]);
const keysAt = async (site: TestSite, name: string) => (await site.admin.listKeys()).filter((key) => key.name === name);
const limitsAt = async (site: TestSite, name: string) => (await keysAt(site, name)).map(({ limits }) => limits);
const usageAt = async (site: TestSite, team: string) =>
  (await site.admin.status()).teams?.find((usage) => usage.team === team);
const metricsAt = async (site: TestSite) => (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();

describe('limits', () => {
  test('belong to all topmost keys of a name, outlive a replaced key, and reach other sites', async () => {
    const create = async (...flags: readonly string[]) =>
      String((await run(a, 'key', 'create', 'lab', '--admin', 'read-only', ...flags)).last.accessKeyId);
    await a.admin.createKey({ name: 'neighbor', policy });
    const old = await create('--max-requests', '50', '--max-read', '20MiB');
    for (const change of [{ maxRequests: 0 }, { maxWriteBytes: MiB }])
      await expect(a.admin.createKey({ name: 'lab', policy, ...change })).rejects.toThrow(`key set ${old}`);
    const current = await create('--max-read', '20MiB');
    expect(await limitsAt(a, 'lab')).toEqual(Array(2).fill({ requests: 50, readBytes: 20 * MiB }));
    await run(a, 'key', 'set', old, '--max-read', 'off', '--max-write', '1MiB');
    await a.admin.removeKey({ accessKeyId: old });
    await create();
    await expect.poll(() => limitsAt(b, 'lab'), patiently).toEqual(Array(2).fill({ requests: 50, writeBytes: MiB }));
    expect(await limitsAt(a, 'neighbor')).toEqual([undefined]);
    expect((await runWithText(['key', 'ls', '--dir', a.directory])).out).toMatch(/50 requests\/s, write 1\S* MiB\/s/);
    expect((await run(b, 'key', 'set', current, '--max-write', 'off')).err).toContain('Run the command at site a');
    await run(a, 'key', 'set', current, '--max-requests', 'off', '--max-write', 'off');
    expect(await limitsAt(a, 'lab')).toEqual([undefined, undefined]);
  });

  test('of a role stay when something else changes', async () => {
    const created = await run(a, 'role', 'create', 'viewer', '--admin', 'read-only', '--max-requests', '5');
    expect(created.last.limits).toEqual({ requests: 5 });
    await expect(a.admin.createRole({ name: 'viewer', policy })).rejects.toThrow('exists already');
    await run(a, 'role', 'set', 'viewer', '--max-read', '2MiB');
    const changed = await run(a, 'role', 'set', 'viewer', '--end-sessions');
    expect(changed.last.limits).toEqual({ requests: 5, readBytes: 2 * MiB });
  });

  test('cannot be lifted by the tenant, be given to a child key, or be too low', async () => {
    const credentials = await a.admin.createKey({ name: 'tenant', policy, maxRequests: 5 });
    const tenant = connectAdmin({ url: (await a.admin.status()).admin ?? '', credentials });
    const child = await tenant.createKey({ name: 'tenant', policy });
    expect(child.limits).toBeUndefined();
    for (const { accessKeyId } of [credentials, child])
      await expect(tenant.setKey({ accessKeyId, maxRequests: 0 })).rejects.toThrow('only a full administrator');
    const { accessKeyId } = child;
    await expect(a.admin.setKey({ accessKeyId, maxRequests: 9 })).rejects.toThrow('topmost parent');
    const grandchild = { name: 'job', policy, parent: accessKeyId, maxRequests: 9 };
    await expect(a.admin.createKey(grandchild)).rejects.toThrow('topmost parent');
    await expect(a.admin.createKey({ name: 'slow', policy, maxReadBytes: MiB - 1 })).rejects.toThrow('at least 1 MiB');
  });
});

/** Sends requests and keeps its own totals, under the names that the server uses. */
function countingClient(site: TestSite) {
  const totals = { requests: 0, sentBytes: 0, receivedBytes: 0 };
  const send = async (key: Key, line: string, body?: Buffer<ArrayBuffer>): Promise<number> => {
    const [method = '', path = ''] = line.split(' ');
    const [url, init] = [site.server.endpoint + path, { method, body: body ?? null }];
    const hubBucket = /^\/_hf\/([^/]+)/.exec(path)?.[1];
    const token = hubBucket && makeToken(key, key.secretAccessKey, hubBucket);
    const response = await (token === undefined
      ? new AwsClient({ ...key, service: 's3', retries: 0 }).fetch(url, init)
      : fetch(url, { ...init, headers: { authorization: `Bearer ${token}` } }));
    const { byteLength } = await response.arrayBuffer();
    totals.requests += 1;
    totals.sentBytes += byteLength;
    totals.receivedBytes += body?.byteLength ?? 0;
    return response.status;
  };
  return { totals, send };
}

describe('usage', () => {
  test.each([
    { name: 'plain', site: a, limits: {} },
    { name: 'in-threads', site: b, limits: {} },
    { name: 'paced', site: b, limits: { maxReadBytes: 8 * MiB, maxWriteBytes: 8 * MiB } },
  ])("equals the client's totals, for S3 and the Hub: $name", async ({ name, site, limits }) => {
    const key = await a.admin.createKey({ name, policy, ...limits });
    const reading = policyOf({ Action: 's3:GetObject' });
    const child = await a.admin.createKey({ name: `job-${name}`, policy: reading, parent: key.accessKeyId });
    await expect.poll(() => keysAt(site, child.name), patiently).toHaveLength(1);
    const { send, totals } = countingClient(site);
    expect(await send(key, `PUT /${name}`)).toBe(200);
    for (const bytes of [0, 1000, 3 * MiB]) {
      const path = `/${name}/${bytes}`;
      expect(await send(key, `PUT ${path}`, randomBytes(bytes))).toBe(200);
      // The first read verifies the data, so that the others can use sendfile.
      for (const reader of [key, child, child]) expect(await send(reader, `GET ${path}`)).toBe(200);
      expect(await send(child, `HEAD ${path}`)).toBe(200);
      expect(await send(child, `DELETE ${path}`)).toBe(403);
    }
    expect(await send(key, `GET /${name}?list-type=2`)).toBe(200);
    for (const method of ['GET', 'HEAD']) expect(await send(key, `${method} /${name}/missing`)).toBe(404);
    const repository = Buffer.from(JSON.stringify({ organization: name, name: 'model' }));
    expect(await send(key, `POST /_hf/${name}/api/repos/create`, repository)).toBe(200);
    expect(await send(key, `GET /_hf/${name}/api/models/${name}/model`)).toBe(200);

    await expect.poll(() => usageAt(site, `user:${name}`), patiently).toMatchObject({ ...totals, refused: 0 });
    await expect.poll(async () => (await usageAt(site, `user:${name}`))?.threadMs, patiently).toBeGreaterThan(0);
    const metrics = await metricsAt(site);
    const counters = { requests: totals.requests, sent_bytes: totals.sentBytes, received_bytes: totals.receivedBytes };
    for (const [counter, total] of Object.entries(counters))
      expect(metrics).toContain(`copyset_team_${counter}_total{team="user:${name}"} ${total}\n`);
    expect(metrics).not.toContain(child.name);
    const { out } = await runWithText(['status', '--dir', site.directory]);
    expect(out).toMatch(new RegExp(`user:${name} +${totals.requests} `));
  });

  test('of a session counts for its role, in both sites if it is forwarded', async () => {
    await a.admin.createRole({ name: 'trainer', policy });
    await expect.poll(async () => (await b.admin.listRoles()).map(({ name }) => name), patiently).toContain('trainer');
    await expect.poll(() => countingClient(b).send(a.server.credentials, 'HEAD /shared'), patiently).toBe(200);
    const assuming = { Action: 'AssumeRole', ...roleParameters('trainer') };
    const { key } = await callSts(a.server.endpoint, assuming, a.server.credentials);
    const { send, totals } = countingClient(b);
    expect(await send(key, 'PUT /shared/weights', randomBytes(300_000))).toBe(200);
    for (const site of [a, b]) await expect.poll(() => usageAt(site, 'role:trainer'), patiently).toMatchObject(totals);
  });

  test('a forged key id neither delays its owner nor creates a metric', async () => {
    const owner = await a.admin.createKey({ name: 'owner', policy, maxRequests: 1 });
    // The series of a site appear whenever its replication first takes time here.
    const series = async () => (await metricsAt(a)).match(/^copyset_team_\w+\{(?!team="site:)\S+/gm);
    const before = await series();
    const { send, totals } = countingClient(a);
    for (const accessKeyId of ['AKIAINVENTED00000000', owner.accessKeyId, owner.accessKeyId]) {
      const forged = { accessKeyId, secretAccessKey: 'not the secret' };
      expect(await send(forged, 'GET /shared')).toBe(403);
      expect(await send(forged, 'GET /_hf/shared/api/models')).toBe(401);
    }
    expect(await series()).toEqual(before);
    await expect.poll(() => usageAt(a, 'anonymous'), patiently).toMatchObject(totals);
    expect(await send(owner, 'GET /shared')).toBe(200);
    await expect.poll(() => usageAt(a, 'user:owner'), patiently).toMatchObject({ requests: 1, delayed: 0 });
  });
});
