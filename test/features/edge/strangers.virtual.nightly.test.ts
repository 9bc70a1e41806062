/** No client can use up the requests that an edge forwards. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { RawConnection } from '../../support/raw-http.ts';
import { statusOf, TestEdge } from '../../support/test-edge.ts';
import { createKey } from '../sites/raw-site.ts';

let site: TestSite;
const Bucket = 'models';

beforeAll(async () => {
  site = await TestSite.start('main');
  await site.admin.createBucket({ bucket: Bucket });
});
afterAll(() => site[Symbol.asyncDispose]());

/** Resolves when the edge has asked for the body, or has refused the request. The body never comes in full. */
async function stall(edge: TestEdge, target: string, headers: Readonly<Record<string, string>>) {
  const connection = await RawConnection.open(Number(new URL(edge.status.endpoint).port));
  connection.sendHead('POST', target, Object.entries({ host: 'test', expect: '100-continue', ...headers }));
  await connection.arrived(/^HTTP/);
  return connection;
}

async function flood(begin: (at: number) => ReturnType<typeof stall>) {
  const all = [];
  for (let at = 0; at < 560; at += 20)
    all.push(...(await Promise.all(Array.from({ length: 20 }, (_, more) => begin(at + more)))));
  return all;
}

const write = (edge: TestEdge) =>
  statusOf(edge.client(site.server.credentials).putObject({ Bucket, Key: 'new', Body: 'x' }));

test('silent form uploads occupy nothing, even if they come from the address of another client', async () => {
  await using edge = await TestEdge.start(site.admin, 'forms', [Bucket]);
  const form = { 'content-type': 'multipart/form-data; boundary=b' };
  const all = await flood((at) =>
    stall(edge, `/${Bucket}`, { ...form, 'content-length': at % 2 ? '1000' : '1000000' }),
  );
  expect(await write(edge)).toBe(200);
  for (const connection of all) connection.end();
});

test('stalled requests are charged to their team, even if it shares its address with another', async () => {
  await using edge = await TestEdge.start(site.admin, 'stalled', [Bucket]);
  const { credentials } = site.server;
  const tenant = await createKey(site, 'tenant', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  const all = await flood(() =>
    stall(edge, `/_hf/${Bucket}/api/validate-yaml`, {
      authorization: `Bearer ${makeToken(tenant, tenant.secretAccessKey, Bucket)}`,
      'content-length': '1000000',
    }),
  );
  await Promise.race(all.map((connection) => connection.arrived(/^HTTP\/1.1 503/)));
  const headers = { authorization: `Bearer ${makeToken(credentials, credentials.secretAccessKey, Bucket)}` };
  expect((await fetch(`${edge.status.endpoint}/_hf/${Bucket}/api/whoami-v2`, { headers })).status).toBe(200);
  expect(await write(edge)).toBe(200);
  for (const connection of all) connection.end();
});

test('an edge whose Hub API is off does not forward it either', async () => {
  await using edge = await TestEdge.start(site.admin, 'plain', [Bucket], { hubApi: 'off' });
  const response = await fetch(`${edge.status.endpoint}/_hf/${Bucket}/api/repos/create`, { method: 'POST' });
  expect([response.status, await response.text()]).toEqual([403, expect.stringContaining('The Hub API is off')]);
});
