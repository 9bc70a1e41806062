/**
 * Verifies two sites, and counts the bytes between them. The records of most objects are
 * written directly into both catalogs.
 */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { eachBounded } from '../../../src/base/async/promises.ts';
import { dayMs } from '../../../src/base/units.ts';
import type { Verification } from '../../../src/contracts/admin/verification.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { logCursorKey } from '../../../src/store/catalog/positions.ts';
import { bucketCodec } from '../../../src/store/catalog/records/bucket.ts';
import { logCursorCodec } from '../../../src/store/catalog/records/bucket-log.ts';
import {
  tombstonePut,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsOf,
} from '../../../src/store/catalog/records/version.ts';
import { firstRecord, readRecord } from '../../../src/store/catalog/stored.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';

const Bucket = 'runs';
/** The search begins with ranges of 16,384 versions, and there must be more than one. */
const objects = sized({ sample: 20_000, full: 1_000_000 });
const patiently = { timeout: 60_000, interval: 200 };
const bodies = {
  first: randomBytes(300),
  second: randomBytes(300),
  'lost-a': randomBytes(300),
  'lost-b': randomBytes(300),
};

/** The planted differences are spread over the bucket. */
const keyAt = (at: number) => `train/shard-${String(Math.floor(at)).padStart(7, '0')}.tar`;
const planted = (tenth: number) => keyAt((objects * tenth) / 10);

/** Changes the catalogs of both sites so that replication does not notice. */
async function behindTheirBacks(sites: readonly TestSite[], change: (kv: Kv, site: TestSite) => Promise<void>) {
  await Promise.all(sites.map((site) => site.stop()));
  for (const site of sites) {
    await withCatalog(site.directory, async (kv) => {
      await change(kv, site);
      const cursor = (await readRecord(kv, logCursorCodec, logCursorKey))?.record;
      const { revision } = await kv.status();
      if (cursor)
        await kv.commit({ put: [{ key: logCursorKey, value: logCursorCodec.encode({ ...cursor, revision }) }] });
    });
  }
  await Promise.all(sites.map((site) => site.start()));
}

async function openBucket(kv: Kv) {
  const stored = await findBucket(kv, Bucket);
  const { id } = stored.record;
  const read = async (key: string) => present(await firstRecord(kv, versionCodec, versionsOf(id, key)), key).record;
  const putOf = (record: VersionRecord) => ({ key: versionKey(id, record), value: versionCodec.encode(record) });
  return { stored, id, read, putOf };
}

async function fill(kv: Kv): Promise<void> {
  const { read, putOf } = await openBucket(kv);
  const template = await read('first');
  const starts = Array.from({ length: objects / 100 }, (_, at) => at * 100);
  await eachBounded(starts, { atOnce: 32, maxBytes: 32, bytesOf: () => 1 }, async (start) => {
    await kv.commit({ put: Array.from({ length: 100 }, (_, at) => putOf({ ...template, key: keyAt(start + at) })) });
  });
}

async function plant(kv: Kv, site: TestSite): Promise<void> {
  const { stored, id, read, putOf } = await openBucket(kv);
  const changed = async (tenth: number, change: Partial<VersionRecord>) =>
    putOf({ ...(await read(planted(tenth))), ...change });
  const keyOf = async (tenth: number) => versionKey(id, await read(planted(tenth)));
  await damage(site, bodies[site.name === 'a' ? 'lost-a' : 'lost-b']);
  if (site.name === 'a') {
    const put = [
      tombstonePut(id, await read(planted(3)), Date.now()),
      await changed(6, { tags: { a: 'b' }, changeCount: 1 }),
    ];
    await kv.commit({ put, delete: [await keyOf(2), await keyOf(3)] });
    return;
  }
  const { blocks, etag } = await read('second');
  const put = [
    await changed(4, { blocks, etag }),
    await changed(5, { metadata: { step: '1' } }),
    await changed(7, { lock: { retention: { mode: 'GOVERNANCE', untilMs: Date.now() + dayMs } } }),
    { key: stored.key, value: bucketCodec.encode({ ...stored.record, tags: { team: 'other' } }) },
  ];
  await kv.commit({ put, delete: [await keyOf(1)] });
}

/** Flips a bit in every copy of the block. */
async function damage({ directory }: TestSite, content: Buffer): Promise<void> {
  for (const file of await readdir(directory, { recursive: true })) {
    if (!file.endsWith('.seg')) continue;
    const bytes = await readFile(join(directory, file));
    const at = bytes.indexOf(content);
    if (at >= 0) await writeFile(join(directory, file), bytes.fill((content[0] as number) ^ 1, at, at + 1));
  }
}

test('equal sites exchange little, and ten differences are found and repaired', async () => {
  using link = new SlowLink({ bytesPerSecond: 1e9, delayMs: 1 });
  await using a = await TestSite.start('a', {
    siteListen: '127.0.0.1:9201',
    siteAddress: await link.expose('near', 9201),
  });
  await using b = await TestSite.start('b', {
    siteListen: '127.0.0.1:9202',
    siteAddress: await link.expose('far', 9202),
  });
  const wireBytes = () => link.arrived.near + link.arrived.far;
  const verify = async (site: TestSite, ...flags: string[]) => {
    const before = wireBytes();
    const { code, last } = await runCommand(['site', 'verify', ...flags, '--dir', site.directory]);
    return { code, bytes: wireBytes() - before, ...(last as Verification) };
  };
  const status = async (site: TestSite) => (await runWithText(['status', '--dir', site.directory])).out;

  await a.admit(b);
  await a.client().createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  for (const [Key, Body] of Object.entries(bodies)) await a.client().putObject({ Bucket, Key, Body });
  await a.admin.replicateBucket({ bucket: Bucket, sites: ['b'] });
  expect(await verify(b)).toMatchObject({ code: 0, state: 'equal', versions: 4 });

  // The period ends while the replica is down. It verifies itself when it is back, and tells the home.
  const endedAtHome = async () => (await a.admin.listReplication({}))[0]?.verifications?.[0]?.endedAtMs ?? 0;
  const endedAtMs = await endedAtHome();
  await b.stop();
  await b.start({ siteVerifyPeriodMs: 1_000 });
  await expect.poll(endedAtHome, patiently).toBeGreaterThan(endedAtMs);
  await b.stop();
  await b.start({ siteVerifyPeriodMs: 0 });

  await behindTheirBacks([a, b], fill);
  const equal = await verify(a, 'b', '--bucket', Bucket);
  expect(equal).toMatchObject({ code: 0, state: 'equal', versions: objects + 4 });
  expect(equal.bytes).toBeLessThan(sized({ sample: 200_000, full: 1_000_000 }));
  for (const site of [a, b])
    await expect.poll(() => status(site), patiently).toContain('s3://runs, a and b: equal when verified at');

  await behindTheirBacks([a, b], plant);
  for (const site of [a, b]) await runCommand(['scrub', '--dir', site.directory]);
  expect(await verify(a)).toMatchObject({ code: 3, state: 'different', found: 10 });
  for (const site of [a, b])
    await expect.poll(() => status(site), patiently).toContain('found 10 differences between sites a and b');
  const repaired = await verify(b, '--repair');
  expect(repaired).toMatchObject({ code: 0, state: 'repaired', found: 10, repaired: 10 });
  expect(repaired.bytes).toBeLessThan(1_000_000);
  expect(repaired.differences.map(({ key, kinds }) => [key, ...kinds])).toEqual([
    [undefined, 'settings'],
    ['lost-a', 'lost-at-home'],
    ['lost-b', 'lost-in-replica'],
    ...['missing', 'extra', 'extra', 'content', 'metadata', 'tags', 'retention'].map((kind, at) => [
      planted(at + 1),
      kind,
    ]),
  ]);
  const read = async (site: TestSite, Key: string) =>
    Buffer.from(present(await (await site.client().getObject({ Bucket, Key })).Body?.transformToByteArray(), Key));
  expect(await read(a, 'lost-a')).toEqual(bodies['lost-a']);
  expect(await read(b, 'lost-b')).toEqual(bodies['lost-b']);
  for (const tenth of [1, 4]) expect(await read(b, planted(tenth))).toEqual(bodies.first);
  const { Versions = [] } = await b.client().listObjectVersions({ Bucket: `${Bucket}.unreplicated` });
  expect(Versions.map(({ Key }) => Key)).toEqual([2, 4, 5, 7].map(planted));
  await b.stop();
  expect(await verify(a)).toMatchObject({ code: 3, state: 'failed' });
});
