/** Teams on one machine use their own keys at a member of a fleet, which cannot verify them. */
import { afterAll, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { RawConnection } from '../../support/raw-http.ts';
import { sign } from '../../support/s3-signer.ts';
import { TestEdge } from '../../support/test-edge.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const site = stack.use(await TestSite.start('main'));
await site.admin.createBucket({ bucket: 'bucket' });
await site.client().putObject({ Bucket: 'bucket', Key: 'key', Body: 'data' });
const member = { memberListen: { host: '127.0.0.1', port: 0 }, machine: 'shared' };
const edge = stack.use(await TestEdge.start(site.admin, 'gpu', ['bucket'], member));
const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});
const quiet = await site.admin.createKey({ name: 'quiet', policy });
const limitedKey = (name: string, maxRequests: number) => site.admin.createKey({ name, policy, maxRequests });

async function begin(key: AccessKey) {
  const connection = await RawConnection.open(Number(new URL(edge.status.endpoint).port));
  const headers = Object.entries({ host: 'test' });
  const request = { method: 'GET', target: '/bucket/key', headers, payload: 'UNSIGNED-PAYLOAD' };
  connection.sendHead('GET', request.target, sign(key, { ...request, amzDate: amzDate(systemClock.wallMs()) }).headers);
  const status = connection.receive().then(
    (response) => response.status,
    () => 'closed',
  );
  return { status, end: () => connection.end() };
}

function beginMany(count: number, key: AccessKey) {
  return Promise.all(Array.from({ length: count }, () => begin(key)));
}

test('a limited team holds up no other team, and its gone clients do not hold up its next read', async () => {
  const limited = await limitedKey('reads', 1);
  // Neither of the later reads could get through this many before it is refused.
  const waiting = await beginMany(400, limited);
  expect(await (await begin(quiet)).status).toBe(200);
  for (const each of waiting) each.end();
  expect(await Promise.all(waiting.map(({ status }) => status))).not.toContain(503);
  expect(await (await begin(limited)).status).toBe(200);
}, 60_000);

test('reads that the site has deferred are all served, and count once', async () => {
  const reads = await beginMany(100, await limitedKey('deferred', 30));
  expect(await Promise.all(reads.map(({ status }) => status))).toEqual(Array(100).fill(200));
  const usage = async () => (await site.admin.status({})).teams?.find(({ team }) => team === 'user:deferred');
  await expect.poll(usage, { timeout: 20_000 }).toMatchObject({ requests: 100, refused: 0 });
}, 60_000);
