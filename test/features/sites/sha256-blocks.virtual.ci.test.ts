/** A site with blocks that an earlier release has named by SHA-256 works with new sites and edges. */
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { renameStoreBySha256, sha256Name } from '../../support/sha256-names.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'models';
/** The large object has a manifest. */
const objects = { large: randomBytes(17 * MiB), small: randomBytes(1_000) };
const patiently = { timeout: 60_000 };
const stack = new AsyncDisposableStack();
let old: TestSite;
let replica: TestSite;

beforeAll(async () => {
  old = stack.use(await TestSite.start('old', { volumes: 3 }));
  await old.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  for (const [Key, Body] of Object.entries(objects)) await old.client().putObject({ Bucket, Key, Body });
  await old.stop();
  await renameStoreBySha256(old.directory);
  await old.start();
  replica = stack.use(await TestSite.start('replica', { volumes: 6 }));
  await old.admit(replica);
  await old.admin.replicateBucket({ bucket: Bucket, sites: ['replica'] });
  for (const key of Object.keys(objects))
    expect(await runCommand(['wait', `s3://${Bucket}/${key}`, '--dir', old.directory])).toMatchObject({ code: 0 });
});
afterAll(() => stack.disposeAsync());

async function expectObjects(server: TestSite | TestEdge): Promise<void> {
  for (const [key, body] of Object.entries(objects)) {
    expect((await download(server.client(), Bucket, key)).equals(body)).toBe(true);
    expect(await download(server.client(), Bucket, key, 'bytes=500-599')).toEqual(body.subarray(500, 600));
  }
}

async function place(site: TestSite, placement: { readonly erasure?: string; readonly copies?: number }) {
  const progress = await Array.fromAsync(site.admin.placeBucket({ bucket: Bucket, force: true, ...placement }));
  expect(progress.at(-1)).toMatchObject({ state: 'done' });
}

test('a replica stores the blocks under their names, and stays equal when it converts them', async () => {
  await expectObjects(replica);
  await place(replica, { erasure: '4+2' });
  await expectObjects(replica);
  expect((await Array.fromAsync(old.admin.verifySites({}))).at(-1)).toMatchObject({ state: 'equal', versions: 2 });
  const { out } = await runWithText(['object', 'locations', `${Bucket}/small`, '--dir', replica.directory]);
  expect(out).toContain(`sha256sum ${sha256Name(objects.small).slice(0, 64)}`);
});

test('the members of a fleet get the blocks from the site and from each other', async () => {
  const memberListen = { host: '127.0.0.1', port: 0 };
  await using first = await TestEdge.start(old.admin, 'gpu', [Bucket], { memberListen, machine: 'first' });
  await expectObjects(first);
  const sameEdge = { addEdge: async () => first.grant };
  await using second = await TestEdge.start(sameEdge, 'gpu', [Bucket], { memberListen, machine: 'second' });
  await vi.waitUntil(() => second.status.fleet?.members.length === 2, patiently);
  for (const member of [first, second]) member.link.cut('reset');
  await second.restart({ memberListen, machine: 'second' });
  await expectObjects(second);
  expect(second.status.bytesFrom?.members).toBeGreaterThanOrEqual(17 * MiB);
});

test('an undo copies the blocks of deleted objects into the present class', async () => {
  for (const Key of Object.keys(objects)) await old.client().deleteObject({ Bucket, Key });
  await expect.poll(async () => (await replica.client().listObjectsV2({ Bucket })).KeyCount, patiently).toBe(0);
  await place(replica, { copies: 2 });
  const progress = await Array.fromAsync(replica.admin.undoDeletes({ bucket: Bucket, prefix: '', sinceMs: 0 }));
  expect(progress.at(-1)).toMatchObject({ restored: 2, failed: 0 });
  for (const site of [old, replica]) await expectObjects(site);
});
