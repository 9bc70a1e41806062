/** Data that reaches an ordinary replica before its version, over a link that needs many seconds for each object. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { hourMs, KiB } from '../../../src/base/units.ts';
import { allParts } from '../../../src/store/catalog/records/part.ts';
import { deleteRange } from '../../../src/store/catalog/stored.ts';
import { bodyOf } from '../../support/bodies.ts';
import { countBlocks, countRecords, earlyBytes } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket } from './world.ts';

const large = contentOf('large', 80 * KiB);

function tell(story: (sites: RolesStory) => Promise<void>) {
  return tellRoles({ replicas: ['b'], roles: {} }, async (sites) => {
    sites.network.slowRate = 0;
    sites.network.bytesPerSecond = KiB;
    await story(sites);
  });
}

/** Uploads the content as one part, and returns the function that completes the upload. */
async function putPart(sites: RolesStory, content = large) {
  const client = sites.client('a');
  const upload = {
    bucket,
    key: 'large',
    id: await client.createUpload(bucket, 'large', { headers: { metadata: {} } }),
  };
  const { number, etag } = await client.putPart(upload, 1, bodyOf(content));
  return () => client.completeUpload(upload, { parts: [{ number, etag }] });
}

function untilArrived(sites: RolesStory, bytes = large.byteLength): Promise<void> {
  return sites.until('the data has arrived', () => earlyBytes(sites.site('b')) >= bytes);
}

async function collect(sites: RolesStory, { isSpaceNeeded }: { readonly isSpaceNeeded: boolean }): Promise<void> {
  const { collector } = present(sites.site('b').running, 'the replica').storage;
  await sites.clock.sleep(10);
  for (let pass = 0; pass < 3; pass++) await collector.collect({ isSpaceNeeded: () => isSpaceNeeded });
}

async function expectInReplica(sites: RolesStory): Promise<void> {
  await sites.until('the replica has the version', () => sites.keys('b').includes('large'));
  expect(await sites.read('b', 'large')).toEqual(large);
  await sites.until('the replica has no early parts', () => countRecords(sites.site('b'), 'part') === 0);
}

test('parts cross the link during the upload, and only once', () =>
  tell(async (sites) => {
    const complete = await putPart(sites);
    await untilArrived(sites);
    await collect(sites, { isSpaceNeeded: true });
    await complete();
    await expectInReplica(sites);
    expect(sites.network.blockBytes).toBeLessThan(1.1 * large.byteLength);
  }));

test('a version that overtakes its announced part shares the blocks that are on their way', () =>
  tell(async (sites) => {
    const complete = await putPart(sites);
    await untilArrived(sites, large.byteLength / 8);
    await complete();
    await expectInReplica(sites);
    expect(sites.network.blockBytes).toBeLessThan(1.1 * large.byteLength);
  }));

test('blocks that the intake remembers are fetched again if they have been collected', () =>
  tell(async (sites) => {
    const complete = await putPart(sites);
    await untilArrived(sites);
    await deleteRange(present(sites.site('b').running, 'the replica').storage.kv, allParts, [], {});
    await collect(sites, { isSpaceNeeded: true });
    expect(countBlocks(sites.site('b'))).toBe(0);
    await complete();
    await expectInReplica(sites);
  }));

test('the data of an upload that never ends is kept for a day, or for an hour if space is needed', () =>
  tell(async (sites) => {
    await putPart(sites);
    await untilArrived(sites);
    for (const site of sites.sites.values()) site.crash();
    await sites.clock.sleep(2 * hourMs);
    await sites.site('b').start();
    await collect(sites, { isSpaceNeeded: false });
    expect(earlyBytes(sites.site('b'))).toBeGreaterThanOrEqual(large.byteLength);
    await collect(sites, { isSpaceNeeded: true });
    expect([earlyBytes(sites.site('b')), countBlocks(sites.site('b'))]).toEqual([0, 0]);
  }));

test('new uploads of a key do not keep the data of its earlier ones', () =>
  tell(async (sites) => {
    await putPart(sites);
    await untilArrived(sites);
    for (const site of sites.sites.values()) site.crash();
    await sites.clock.sleep(2 * hourMs);
    for (const site of sites.sites.values()) await site.start();
    await putPart(sites, contentOf('next', large.byteLength));
    await untilArrived(sites, 1.5 * large.byteLength);
    await collect(sites, { isSpaceNeeded: true });
    expect(earlyBytes(sites.site('b'))).toBeLessThan(1.2 * large.byteLength);
  }));

test('the data of a committed version outlasts a lack of space, but not the replication of its bucket', () =>
  tell(async (sites) => {
    await sites.put('large', 10 * large.byteLength);
    await untilArrived(sites, large.byteLength / 2);
    for (const site of sites.sites.values()) site.crash();
    const bytes = earlyBytes(sites.site('b'));
    await sites.clock.sleep(2 * hourMs);
    await sites.site('b').start();
    await collect(sites, { isSpaceNeeded: true });
    expect(earlyBytes(sites.site('b'))).toBe(bytes);
    await sites.replication('b').stopReplicating(bucket, { force: true });
    await collect(sites, { isSpaceNeeded: false });
    expect([earlyBytes(sites.site('b')), countBlocks(sites.site('b'))]).toEqual([0, 0]);
  }));
