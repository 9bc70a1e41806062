/** Loaders of models read hundreds of ranges at once. */
import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import { defaultS3Limits } from '../../../src/api/s3/limits.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { RawConnection } from '../../support/raw-http.ts';
import { emptySha256, type HeaderList, sign } from '../../support/s3-signer.ts';
import { TestEdge } from '../../support/test-edge.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const site = stack.use(await TestSite.start('main'));
const content = randomBytes(5 * MiB);
await site.admin.createBucket({ bucket: 'models', blockBytes: MiB });
await site.client().putObject({ Bucket: 'models', Key: 'weights', Body: content });
await site.client().putObject({ Bucket: 'models', Key: 'cold', Body: randomBytes(MiB) });
const edge = stack.use(await TestEdge.start(site.admin, 'gpu', ['models']));

/** Sends the request that Run:ai Model Streamer would send. */
async function askFor(key: string, from: number, to: number): Promise<RawConnection> {
  const { host, port, pathname: target, href } = new URL(`/models/${key}`, edge.status.endpoint);
  const headers: HeaderList = [
    ['host', host],
    ['range', `bytes=${from}-${to - 1}`],
    ['user-agent', 'CRTS3NativeClient/1.3.1'],
    ['x-amz-api-version', '2006-03-01'],
  ];
  const request = { method: 'GET', target, headers, payload: emptySha256, amzDate: amzDate(Date.now()) };
  const connection = stack.adopt(await RawConnection.open(Number(port)), (each) => each.end());
  connection.sendHead('GET', href, sign(edge.grant, request).headers);
  return connection;
}

test('a range has the same bytes and the same Content-Range, whether or not it is cached', async () => {
  for (const from of [4 * MiB, 3 * MiB - 1, MiB + 615, 2 * MiB - 4 * KiB, 3 * MiB - 1, MiB, 4 * MiB]) {
    const to = 4 * MiB + 615;
    const { headers, body } = await (await askFor('weights', from, to)).receive();
    expect(headers.get('content-range')).toBe(`bytes ${from}-${to - 1}/${content.byteLength}`);
    expect(body.equals(content.subarray(from, to))).toBe(true);
  }
});

test('downloads that wait for the link do not keep other requests from starting', async () => {
  await (await askFor('weights', 0, 8)).receive();
  edge.link.quality = { bytesPerSecond: 16 * KiB, delayMs: 1 };
  const length = defaultS3Limits.minConcurrentRequests + 8;
  const waiting = await Promise.all(Array.from({ length }, () => askFor('cold', 0, 8)));
  for (const each of waiting) await each.arrived(/100 Continue/);
  expect((await (await askFor('weights', 0, 8)).receive()).status).toBe(206);
  edge.link.quality = { bytesPerSecond: 1e9, delayMs: 1 };
  for (const each of waiting) expect((await each.receive()).status).toBe(206);
}, 60_000);
