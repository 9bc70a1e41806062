/** A thief has the token of a fleet, and speaks the protocol of members with its own program. */
import { randomBytes } from 'node:crypto';
import { afterAll, expect, test, vi } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { address as addressType } from '../../../src/base/config/value.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { memberKeyOf } from '../../../src/features/edge/fleet/membership.ts';
import { loadCall } from '../../../src/features/edge/fleet/messages.ts';
import { syncEdge } from '../../../src/features/edge/site/messages.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import { upstreamName } from '../../../src/features/edge/upstream.ts';
import { ask } from '../../../src/features/sites/peers.ts';
import { connectRpc } from '../../../src/store/rpc/connect.ts';
import { listenRpc } from '../../../src/store/rpc/listen.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, TestEdge } from '../../support/test-edge.ts';
import { askForPlan, connectAsEdge } from './ask-for-plan.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const site = stack.use(await TestSite.start('main'));
const [root, Bucket, listen] = [site.client(), 'models', { host: '127.0.0.1', port: 0 }];
await root.createBucket({ Bucket });
const honest = stack.use(
  await TestEdge.start(site.admin, 'gpu', [Bucket], { memberListen: listen, machine: 'honest' }),
);
const { token } = honest.grant;
const transport = { ...memberKeyOf(parseToken(token)), encryptsBlocks: false, clock };
const app = honest.client(site.server.credentials);

test('calls to load a block through an impossible key do not fail its readers', async () => {
  const [Key, Body] = ['weights', randomBytes(100 * KiB)];
  await root.putObject({ Bucket, Key, Body });
  const { bucket, version } = (await askForPlan(token, app, { Bucket, Key })).plan;
  const of = { bucket, key: 'k'.repeat(3_500), stamp: version.stamp, site: version.site, at: 0 };
  const request = loadCall.request.encode({ ...present(version.blocks[0], 'a block'), of });
  const address = present(addressType.read(honest.status.fleet?.address ?? ''), 'the address');
  const thief = connectRpc({ ...transport, address, caller: 'thief', callee: 'honest', name: 'honest' });
  const load = () => thief.call(loadCall.name, [request]).catch((error: unknown) => error);
  expect(await load()).toMatchObject({ code: 'request.too_large' });
  const done = new AbortController();
  const lying = Array.from({ length: 16 }, async () => {
    while (!done.signal.aborted) await load();
  });
  try {
    expect((await download(app, Bucket, Key)).equals(Body)).toBe(true);
  } finally {
    done.abort();
    thief.close();
    await Promise.all(lying);
  }
});

test('a member does not receive an answer that is longer than the block', async () => {
  const thief = stack.adopt(await listenRpc({ ...transport, listen, callee: 'thief', log }), (each) => each.close());
  const read = vi.fn(async () => [new Uint8Array(4 * MiB)]);
  thief.serve({ ...transport, handlers: { read }, mayConnect: async () => true });
  await using upstream = connectAsEdge(token);
  await ask({ peers: upstream.peers, site: upstreamName }, syncEdge, {
    report: { budgetBytes: MiB, usedBytes: 0, pinnedBytes: 0, missingBytes: 0, atMs: 0 },
    member: { name: 'thief', address: `127.0.0.1:${thief.port}`, unreachable: [], sentWrongBytes: [] },
  });
  await expect.poll(() => honest.status.fleet?.members).toHaveLength(2);
  const Body = randomBytes(100 * KiB);
  await root.putObject({ Bucket, Key: 'small', Body });
  // The thief is asked either as the seeder or as the former seeder.
  expect((await download(app, Bucket, 'small')).equals(Body)).toBe(true);
  expect(read).toHaveBeenCalled();
  expect(honest.status.bytesFrom?.members).toBe(0);
});
