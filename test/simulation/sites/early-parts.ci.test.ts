/** Data that reaches an ordinary replica before its version, over a link that needs many seconds for each object. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { hourMs, KiB, MiB } from '../../../src/base/units.ts';
import { ask } from '../../../src/features/sites/peers.ts';
import { announceParts, dataOf } from '../../../src/features/sites/protocol/data-messages.ts';
import { reportProgress } from '../../../src/features/sites/protocol/messages.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { expireUpload } from '../../../src/store/catalog/lifecycle/expire.ts';
import { deleteRange, readRecord, scanRecords } from '../../../src/store/catalog/stored.ts';
import { allParts, allUploads, partCodec, partKey, uploadCodec } from '../../../src/store/catalog/uploads.ts';
import { bodyOf } from '../../support/bodies.ts';
import { countBlocks, countRecords, earlyBytes } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket } from './world.ts';

const large = contentOf('large', 80 * KiB);
const other = contentOf('other', large.byteLength);

type Options = Parameters<typeof tellRoles>[0];

function tell(story: (sites: RolesStory) => Promise<void>, options: Options = {}) {
  return tellRoles({ replicas: ['b'], roles: {}, ...options }, async (sites) => {
    sites.network.slowRate = 0;
    sites.network.bytesPerSecond = KiB;
    await story(sites);
  });
}

/** Begins an upload, and uploads the content as its first part. */
async function putPart(sites: RolesStory, content = large, site = 'a') {
  const client = sites.client(site);
  const id = await client.createUpload(bucket, 'large', { headers: { metadata: {} } });
  const upload = { bucket, key: 'large', id };
  const add = async (partNumber: number, bytes: Uint8Array) => {
    const { number, etag } = await client.putPart(upload, partNumber, bodyOf(bytes));
    return { number, etag };
  };
  const first = await add(1, content);
  const complete = (part = first) => client.completeUpload(upload, { parts: [part] });
  return { upload, add, complete, abort: () => client.abortUpload(upload) };
}

function untilArrived(sites: RolesStory, bytes = large.byteLength): Promise<void> {
  return sites.until('the data has arrived', () => earlyBytes(sites.site('b')) >= bytes);
}

async function collect(sites: RolesStory, { isSpaceNeeded }: { readonly isSpaceNeeded: boolean }): Promise<void> {
  const { collector } = present(sites.site('b').running, 'the replica').storage;
  await sites.clock.sleep(10);
  for (let pass = 0; pass < 3; pass++) await collector.collect({ isSpaceNeeded: () => isSpaceNeeded });
}

/** The wait is longer than any transfer in these stories, so that late parts would show. */
async function expectNothingLeft(sites: RolesStory): Promise<void> {
  await sites.clock.sleep(300_000);
  await collect(sites, { isSpaceNeeded: false });
  expect([earlyBytes(sites.site('b')), countBlocks(sites.site('b'))]).toEqual([0, 0]);
}

async function expectInReplica(sites: RolesStory): Promise<void> {
  await sites.until('the replica has the version', () => sites.keys('b').includes('large'));
  expect(await sites.read('b', 'large')).toEqual(large);
  await sites.until('the replica has no early parts', () => countRecords(sites.site('b'), 'part') === 0);
}

test('parts cross the link during the upload, and only once', () =>
  tell(async (sites) => {
    const { complete } = await putPart(sites);
    await untilArrived(sites);
    await collect(sites, { isSpaceNeeded: false });
    await complete();
    await expectInReplica(sites);
    expect(sites.network.blockBytes).toBeLessThan(1.1 * large.byteLength);
  }));

test('a version that overtakes its announced part shares the blocks that are on their way', () =>
  tell(async (sites) => {
    const { complete } = await putPart(sites);
    await untilArrived(sites, large.byteLength / 8);
    await complete();
    await expectInReplica(sites);
    expect(sites.network.blockBytes).toBeLessThan(1.1 * large.byteLength);
  }));

test('blocks that the intake remembers are fetched again if they have been collected', () =>
  tell(async (sites) => {
    const { complete } = await putPart(sites);
    await untilArrived(sites);
    await deleteRange(present(sites.site('b').running, 'the replica').storage.kv, allParts, [], {});
    await collect(sites, { isSpaceNeeded: true });
    expect(countBlocks(sites.site('b'))).toBe(0);
    await complete();
    await expectInReplica(sites);
  }));

test('the data of an upload that never ends is kept for a day, whatever other uploads its key gets', () =>
  tell(async (sites) => {
    const pass = async (ms: number) => {
      for (const site of sites.sites.values()) site.crash();
      await sites.clock.sleep(ms);
      for (const site of sites.sites.values()) await site.start();
      await collect(sites, { isSpaceNeeded: false });
    };
    await putPart(sites);
    await untilArrived(sites);
    await pass(23 * hourMs);
    expect(earlyBytes(sites.site('b'))).toBeGreaterThanOrEqual(large.byteLength);
    await putPart(sites, other);
    await untilArrived(sites, 2 * large.byteLength);
    await pass(2 * hourMs);
    expect(earlyBytes(sites.site('b')) / large.byteLength).toBeCloseTo(1, 0);
  }));

test('the data of an open upload goes as soon as space is needed, and its version still arrives', () =>
  tell(async (sites) => {
    const { complete } = await putPart(sites);
    await untilArrived(sites);
    await collect(sites, { isSpaceNeeded: true });
    expect([earlyBytes(sites.site('b')), countBlocks(sites.site('b'))]).toEqual([0, 0]);
    await complete();
    await expectInReplica(sites);
  }));

test('a replica that is low on space fetches no parts, but their version', () =>
  tell(async (sites) => {
    for (const volume of sites.site('b').disks.volumes.values()) volume.setCapacity(100 * MiB);
    await sites.clock.sleep(2_000);
    const { complete } = await putPart(sites);
    await sites.clock.sleep(120_000);
    expect(sites.network.blockBytes).toBeLessThan(0.1 * large.byteLength);
    await complete();
    await expectInReplica(sites);
  }));

test('an abort ends the parts that are on their way, and those that wait', () =>
  tell(async (sites) => {
    sites.network.sharedBytesPerSecond = 2 * KiB;
    const { add, abort } = await putPart(sites);
    await add(2, other);
    await sites.until('blocks are crossing', () => sites.network.blockBytes > large.byteLength / 4);
    await abort();
    await expectNothingLeft(sites);
    expect(sites.network.blockBytes).toBeLessThan(large.byteLength);
  }));

test.for(['comes after the abort', 'names no upload'])('an announcement is ignored if it %s', (flaw) =>
  tell(async (sites) => {
    const { upload, abort } = await putPart(sites);
    const { kv } = present(sites.home.running, 'the home').context;
    const part = present(await readRecord(kv, partCodec, partKey(upload.id, 1), {}), 'the part').record;
    await abort();
    await expectNothingLeft(sites);
    const { name, id, sites: roles } = (await findBucket(kv, bucket)).record;
    const parts = [{ ...dataOf(part), upload: flaw === 'names no upload' ? undefined : upload.id }];
    const to = { peers: sites.network.peersOf(sites.home), site: 'b' };
    await ask(to, announceParts, { name, id, roles: present(roles, 'the roles'), parts }, {});
    await expectNothingLeft(sites);
  }),
);

test('an abort leaves the data of another upload of the key alone', () =>
  tell(async (sites) => {
    const [{ complete }, { abort }] = [await putPart(sites), await putPart(sites, other)];
    await untilArrived(sites, 2 * large.byteLength);
    await abort();
    await sites.until('the abort has arrived', () => earlyBytes(sites.site('b')) < 1.5 * large.byteLength);
    await collect(sites, { isSpaceNeeded: false });
    await complete();
    await expectInReplica(sites);
    expect(sites.network.blockBytes).toBeLessThan(2.2 * large.byteLength);
  }));

test('an upload that repeats an aborted one gets its parts early, too', () =>
  tell(async (sites) => {
    const { abort } = await putPart(sites);
    await untilArrived(sites);
    await abort();
    await expectNothingLeft(sites);
    await putPart(sites);
    await untilArrived(sites);
  }));

test('a replica hears of an abort by a lifecycle rule', () =>
  tell(async (sites) => {
    await putPart(sites);
    await untilArrived(sites);
    const { kv, stamps, random } = present(sites.home.running, 'the home').context;
    const stored = await findBucket(kv, bucket);
    const upload = present((await Array.fromAsync(scanRecords(kv, uploadCodec, allUploads, {})))[0], 'the upload');
    expect(await expireUpload(kv, { upload }, { bucket: stored, stamps, random })).toBe('expired');
    await expectNothingLeft(sites);
  }));

test.for([
  { how: 'from the log', maxLogChanges: 1_000, scans: 1 },
  { how: 'although the log was trimmed', maxLogChanges: 3, scans: 2 },
])('a replica hears of an abort while it was cut off, $how', ({ maxLogChanges, scans }) =>
  tell(
    async (sites) => {
      const { add, abort } = await putPart(sites);
      await add(2, other);
      await untilArrived(sites, large.byteLength / 2);
      sites.cutOff('b');
      await abort();
      for (let at = 0; at < 5; at++) await sites.put(`empty ${at}`, 0);
      await sites.clock.sleep(120_000);
      sites.heal();
      await expectNothingLeft(sites);
      expect(sites.scans).toBe(scans);
    },
    { limits: { maxLogChanges } },
  ),
);

test('a completion frees the parts that it has replaced or left out, also those that still wait', () =>
  tell(async (sites) => {
    const { add, complete } = await putPart(sites, other);
    await untilArrived(sites);
    const part = await add(1, large);
    for (const number of [2, 3]) await add(number, contentOf(`part ${number}`, large.byteLength));
    await untilArrived(sites, 2 * large.byteLength);
    await complete(part);
    await expectInReplica(sites);
    await sites.clock.sleep(300_000);
    expect(earlyBytes(sites.site('b'))).toBe(0);
  }));

test('a writer hears of an abort in another writer', () =>
  tell(
    async (sites) => {
      const { abort } = await putPart(sites, large, 'c');
      await sites.until('the home has the data', () => earlyBytes(sites.home) >= large.byteLength);
      await untilArrived(sites, large.byteLength / 2);
      await abort();
      await expectNothingLeft(sites);
      expect(earlyBytes(sites.home)).toBe(0);
    },
    { replicas: ['b', 'c'], roles: { isMultiPrimary: true } },
  ));

test('a replica frees the parts of a bucket that was deleted with an open upload', () =>
  tell(async (sites) => {
    await putPart(sites);
    await untilArrived(sites);
    await sites.replication('a').stopReplicating(bucket, { force: true });
    await sites.dropped('b');
    await sites.client('a').deleteBucket(bucket);
    await collect(sites, { isSpaceNeeded: false });
    expect([earlyBytes(sites.site('b')), countBlocks(sites.site('b'))]).toEqual([0, 0]);
  }));

test('a replica frees the parts of a home that was replaced', () =>
  tell(
    async (sites) => {
      await putPart(sites);
      await untilArrived(sites, large.byteLength / 2);
      sites.home.crash();
      await sites.replication('c').takeOver(bucket, { force: true });
      await sites.until('the replica knows the new home', async () => (await sites.status('b')).home === 'c');
      await collect(sites, { isSpaceNeeded: false });
      expect(earlyBytes(sites.site('b'))).toBe(0);
    },
    { replicas: ['b', 'c'] },
  ));

test('a scan gets the space that a deleted version has taken', () =>
  tell(
    async (sites) => {
      await sites.put('large', 10 * large.byteLength);
      await untilArrived(sites, large.byteLength / 2);
      sites.site('b').crash();
      await sites.client('a').delete(bucket, 'large');
      for (let at = 0; at < 5; at++) await sites.put(`empty ${at}`, 0);
      await sites.clock.sleep(120_000);
      sites.site('b').isSpaceNeeded = true;
      await sites.site('b').start();
      await expectNothingLeft(sites);
    },
    { limits: { maxLogChanges: 3 } },
  ));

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

test('the tasks of a new version cause no reports, and read none of its data from the volumes', () =>
  tell(async (sites) => {
    const blocks = 2_000;
    sites.network.bytesPerSecond = Number.POSITIVE_INFINITY;
    const volume = present([...sites.site('b').disks.volumes.values()][0], 'the volume');
    const read = volume.read.bind(volume);
    let reads = 0;
    volume.read = (...request) => {
      reads += 1;
      return read(...request);
    };
    const reports = () => sites.network.calls.get(reportProgress.name) ?? 0;
    await sites.put('large', blocks * KiB);
    const [reportsBefore, beganMs] = [reports(), sites.clock.monotonicMs()];
    await sites.until('the replica has the version', () => sites.keys('b').includes('large'));
    // An idle link reports once a second, and the commit adds one report.
    expect(reports() - reportsBefore).toBeLessThanOrEqual(Math.ceil((sites.clock.monotonicMs() - beganMs) / 1000) + 1);
    // Only the few blocks of the manifest are read.
    expect(reads).toBeLessThan(blocks / 10);
  }));
