/**
 * Clocks can be wrong by hours and are corrected while the server runs. Versions must stay in the order of their
 * acknowledgement, no live data may be treated as old, and the validity of signatures follows the current clock.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { openOsDisk } from '../../../src/store/disk/os/os-disk.ts';
import { openFileVolume, readVolumeIdentity } from '../../../src/store/volume/file/open-file-volume.ts';
import type { S3Client } from '../../support/client.ts';
import { bytesOf } from '../../support/load/content.ts';
import { Load, loadBucket } from '../../support/load/load.ts';
import { ClockedStore, type SignedUrl } from './clocked-store.ts';
import { listVersions } from './listed-versions.ts';
import { type Kept, startUnfinishedWork } from './unfinished-work.ts';
import { VersionWriter, versionIdIn } from './version-writer.ts';

/** Each setting differs from the previous one by 3 hours. */
const settingsHours = [3, 6, 3, 0, -3, 0, 3, 0];
const versioned = 'versioned';
const unversioned = 'unversioned';
const buckets = [versioned, unversioned];
const loadWriters = 2;
const writesPerSetting = 12;
/** The largest difference between two readings of the same moment. HTTP has whole seconds. */
const nearMs = 2_000;
const folder = '/tmp/store';

test('under load, versions stay in order, nothing is lost, and signatures follow the new time', async () => {
  const startedAtMs = Date.now();
  const load = new Load({ seed: 1, writers: loadWriters, keysPerWriter: 6, multipartPerMille: 5 });
  const writers = Array.from({ length: 3 }, (_, number) => new VersionWriter(versioned, number));
  const kept: Kept[] = [];
  await using store = await ClockedStore.start(folder);
  {
    using client = store.client();
    await makeBuckets(client);
    const stop = new AbortController();
    const { signal } = stop;
    const running = Promise.all([load.run(client, signal), ...writers.map((writer) => writer.run(client, signal))]);
    running.catch(() => undefined); // awaited below
    await setOverAndOver(store, client, kept, { load, writers });
    stop.abort();
    await running;
    expectOnlyTimeRefusals(store, { load, writers });
    expect(await load.verify(client)).toEqual([]);
    await expectVersions(client, writers);
    await expectKept(client, kept);
    expect((await store.dev.status()).problems).toEqual([]);
  }
  const gone = await putAndRemove(store);
  expect(await store.dev.end()).toBe(0);
  await expectSteadyStamps(store, startedAtMs);
  store.clock.set(-3);
  await using again = await ClockedStore.start(folder, store.clock);
  using client = again.client();
  expect(Number.parseInt(await putAndRemove(again), 16)).toBeGreaterThan(Number.parseInt(gone, 16));
  for (const writer of writers) for (const key of writer.written.keys()) await writer.write(client, key);
  await expectVersions(client, writers);
  expect(await load.verify(client)).toEqual([]);
  await expectKept(client, kept);
});

async function makeBuckets(client: S3Client): Promise<void> {
  await client.createBucket(loadBucket);
  for (const bucket of buckets) await client.createBucket(bucket);
  const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
  expect((await client.ask({ method: 'PUT', target: `/${versioned}?versioning=`, body })).status).toBe(200);
  await client.put(versioned, 'signed', Buffer.from('signed'));
}

/** Returns the id of a version that was deleted again. */
async function putAndRemove(store: ClockedStore): Promise<string> {
  using client = store.client();
  const target = `/${versioned}/removed`;
  const id = versionIdIn(await client.ask({ method: 'PUT', target, body: Buffer.from('gone soon') }));
  expect((await client.ask({ method: 'DELETE', target: `${target}?versionId=${id}` })).status).toBe(204);
  return id;
}

async function setOverAndOver(store: ClockedStore, client: S3Client, kept: Kept[], work: Work): Promise<void> {
  const urls = [store.signUrl(`/${versioned}/signed`)];
  const finishLast = await startUnfinishedWork(store, client, { buckets, round: settingsHours.length });
  for (const [round, hours] of settingsHours.entries()) {
    const finish = await startUnfinishedWork(store, client, { buckets, round });
    await wait(20);
    store.clock.set(hours);
    const before = countWrites(work);
    urls.push(store.signUrl(`/${versioned}/signed`));
    await expectSignaturesByTheClock(store, client);
    await expectTimesByTheClock(client, `made-${round}`);
    for (const url of urls) await expectUrl(store, url);
    kept.push(...(await finish()));
    await expect.poll(() => countWrites(work).objects - before.objects).toBeGreaterThan(writesPerSetting);
    await expect.poll(() => countWrites(work).versions - before.versions).toBeGreaterThan(writesPerSetting);
  }
  kept.push(...(await finishLast()));
}

/** Requests signed with the store's time are accepted, others are rejected with the server's time. */
async function expectSignaturesByTheClock(store: ClockedStore, client: S3Client): Promise<void> {
  const ask = { method: 'GET', target: `/${versioned}/signed` };
  const { status, headers } = await client.ask(ask);
  expect(status).toBe(200);
  expectNow(headers.date);
  for (const hours of [3, -3]) {
    using wrong = store.client(hours);
    const refused = await wrong.ask(ask);
    expect([refused.status, refused.body.toString()]).toEqual([403, expect.stringContaining('RequestTimeTooSkewed')]);
    expectNow(refused.headers.date);
  }
}

/** Timestamps in responses follow the clock that was set. */
async function expectTimesByTheClock(client: S3Client, name: string): Promise<void> {
  await client.createBucket(name);
  const { body } = await client.ask({ method: 'GET', target: '/' });
  expectNow(new RegExp(`<Name>${name}</Name><CreationDate>(.*?)</CreationDate>`).exec(body.toString())?.[1]);
  await client.put(name, 'key', Buffer.from('new'));
  expectNow((await client.get(name, 'key'))?.headers['last-modified']);
}

function expectNow(time: string | undefined): void {
  expect(Math.abs(Date.parse(time ?? '') - Date.now()), time).toBeLessThan(nearMs);
}

/** A presigned URL is valid for 15 minutes, measured by the current clock. */
async function expectUrl({ clock }: ClockedStore, { url, aheadHours }: SignedUrl): Promise<void> {
  const response = await fetch(url);
  const text = await response.text();
  const code = /<Code>(.*?)<\/Code>/.exec(text)?.[1];
  if (aheadHours === clock.aheadHours) expect([response.status, text]).toEqual([200, 'signed']);
  else expect([response.status, code]).toEqual([403, 'AccessDenied']);
  if (aheadHours < clock.aheadHours) expect(text).toContain('Request has expired');
  if (aheadHours > clock.aheadHours) expect(text).toContain('Request is not yet valid');
}

type Work = { readonly load: Load; readonly writers: readonly VersionWriter[] };

/** The only rejected requests are those that were signed before the clock changed and arrived afterwards. */
function expectOnlyTimeRefusals({ clock }: ClockedStore, { load, writers }: Work): void {
  for (const { fromMs, toMs } of writers.flatMap(({ refused }) => refused)) {
    expect(clock.setAtMs.some((atMs) => fromMs <= atMs && atMs <= toMs)).toBe(true);
  }
  expect(load.report.unanswered).toBeLessThanOrEqual(settingsHours.length * loadWriters);
}

function countWrites({ load, writers }: Work) {
  const versions = writers.flatMap(({ written }) => [...written.values()].flat());
  return { objects: load.report.acknowledged, versions: versions.length };
}

/** The newest version is the one that was acknowledged last. */
async function expectVersions(client: S3Client, writers: readonly VersionWriter[]): Promise<void> {
  const listed = await listVersions(client, versioned);
  expect(new Set(listed.map(({ key, versionId }) => `${key} ${versionId}`)).size).toBe(listed.length);
  for (const [key, written] of writers.flatMap((writer) => [...writer.written])) {
    const own = listed.filter((version) => version.key === key);
    const expected = written.toReversed().map(({ versionId, content }, at) => {
      return { key, versionId, isLatest: at === 0, isDeleteMarker: content === undefined };
    });
    expect(own).toEqual(expected);
    for (const { versionId, content } of written) {
      if (content === undefined) continue;
      const { body } = await client.ask({ method: 'GET', target: `/${versioned}/${key}?versionId=${versionId}` });
      expect(body.equals(bytesOf(content)), `${key} ${versionId}`).toBe(true);
    }
    const newest = written.at(-1)?.content;
    const current = await client.get(versioned, key);
    expect(newest === undefined ? current === undefined : current?.body.equals(bytesOf(newest)), key).toBe(true);
  }
}

async function expectKept(client: S3Client, kept: readonly Kept[]): Promise<void> {
  expect(kept).toHaveLength(3 * (settingsHours.length + 1));
  for (const { target, content } of kept) {
    const { body } = await client.ask({ method: 'GET', target });
    expect(body.equals(bytesOf(content)), target).toBe(true);
  }
}

/** The age of blocks is measured by a clock that nobody can set. */
async function expectSteadyStamps({ dev }: ClockedStore, startedAtMs: number): Promise<void> {
  for (const { path } of dev.ready.volumes) {
    const disk = openOsDisk(path);
    const { storeId } = await readVolumeIdentity(disk);
    const volume = await openFileVolume({ disk, storeId, clock: systemClock });
    try {
      const blocks = await volume.list({ limit: 1000 });
      expect(blocks.length).toBeGreaterThan(0);
      for (const { writtenAtMs } of blocks) {
        expect(writtenAtMs).toBeGreaterThan(startedAtMs - nearMs);
        expect(writtenAtMs).toBeLessThan(Date.now() + nearMs);
      }
    } finally {
      await volume.close();
    }
  }
}
