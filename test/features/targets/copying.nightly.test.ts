/** What a target copies, what it leaves alone, and how it recovers. Most of the time is waiting, so tests overlap. */

import { randomBytes } from 'node:crypto';
import { access, mkdir, readdir, rename, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { openS3Url } from '../../../src/clients/s3/location.ts';
import { allTargetStates } from '../../../src/features/targets/records.ts';
import { hideRecord } from '../../support/hidden-record.ts';
import { SmallDisk, whyNoMounts } from '../../support/mounts.ts';
import type { Asked } from '../../support/unruly-proxy.ts';
import { bucket, isAnnouncement, MemorySource } from './memory-source.ts';
import { Elsewhere, isBucket, type Outside, type OutsideBucket, patiently, readDirectory } from './support.ts';

vi.setConfig({ testTimeout: 180_000, maxConcurrency: 16 });

let elsewhere: Elsewhere;
beforeAll(async () => {
  elsewhere = await Elsewhere.start();
}, 120_000);
afterAll(() => elsewhere[Symbol.asyncDispose]());

const untilHas = (place: Outside, objects: object) =>
  vi.waitFor(async () => expect(await place.read()).toEqual(objects), patiently);

/** Holds back the next write or delete on its way to the bucket. */
function delayRequest({ proxy }: OutsideBucket) {
  const isChange = ({ method, target }: Asked) => method !== 'HEAD' && !target.includes('?');
  proxy.asked.length = 0;
  proxy.next(1, 'late', isChange);
  return { hasBegun: vi.waitUntil(() => proxy.asked.some(isChange), patiently), end: () => proxy.deliverLate() };
}

/** Stops the coordinator just after it has announced its next write or delete. */
function freezeCoordinator(source: MemorySource) {
  const [frozen, thawed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  source.afterCommit = (commit) => {
    if (!isAnnouncement(commit)) return undefined;
    source.afterCommit = undefined;
    frozen.resolve();
    return thawed.promise;
  };
  return { hasBegun: frozen.promise, end: async () => thawed.resolve() };
}

describe.concurrent.each(['directory', 'bucket'] as const)('a target in a %s', (kind) => {
  test('gets the objects of its prefix, and deletes only if asked', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere[kind]();
    await Promise.all([source.put('in/old', '1'), source.put('in/a/b ü+%', ''), source.put('out', '2')]);
    await source.add({ url: place.url, prefix: 'in/' });
    await source.caughtUp();
    expect(await place.read()).toEqual({ 'in/old': '1', 'in/a/b ü+%': '' });
    await Promise.all([source.put('in/old', '3'), source.delete('in/a/b ü+%'), source.put('outer', '4')]);
    await source.caughtUp();
    expect(await place.read()).toEqual({ 'in/old': '3', 'in/a/b ü+%': '' });
    await source.add({ url: place.url, prefix: 'in/', deletes: true });
    await source.caughtUp();
    expect(await place.read()).toEqual({ 'in/old': '3' });

    await source.admin.removeTarget({ name: 'copy' });
    const records = async () => (await source.storage.kv.range({ ...allTargetStates, limit: 1 })).entries;
    await vi.waitFor(async () => expect(await records()).toEqual([]), patiently);
    // A new target recognizes the copy of the current version.
    await source.add({ url: place.url, prefix: 'in/', deletes: true });
    await source.caughtUp();
    await source.delete('in/old');
    await untilHas(place, {});
  });

  test('never deletes what another program has written, and replaces it only if asked', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere[kind]();
    await Promise.all(['foreign', 'taken', 'same'].map((key) => place.write(key, 'theirs')));
    await Promise.all(['taken', 'edited', 'own'].map((key) => source.put(key, 'ours')));
    await source.put('same', 'theirs');
    await source.add({ url: place.url, deletes: true });
    await source.caughtUp(2);
    expect(await source.status()).toMatchObject({ watermarkMs: undefined });
    expect((await source.uncopied()).taken).toContain('another program');
    await place.write('edited', 'THEM');
    await Promise.all(['edited', 'own', 'same', 'foreign'].map((key) => source.delete(key)));
    await source.caughtUp(1);
    const theirs = { foreign: 'theirs', same: 'theirs', edited: 'THEM' };
    expect(await place.read()).toEqual({ ...theirs, taken: 'theirs' });
    await source.add({ url: place.url, deletes: true, overwrites: true });
    await source.caughtUp();
    expect(await place.read()).toEqual({ ...theirs, taken: 'ours' });
  });

  test('is scanned if the change log is gone, and waits while the catalog is old', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere[kind]();
    await Promise.all(['changed', 'deleted', 'kept'].map((key) => source.put(key, '1')));
    await source.add({ url: place.url, deletes: true });
    await source.caughtUp();
    await source.crash();
    await Promise.all([source.put('changed', '2'), source.delete('deleted'), source.put('new', '2')]);
    await source.loseLog();
    source.elect();
    await source.caughtUp();
    expect(await place.read()).toEqual({ changed: '2', kept: '1', new: '2' });

    source.isCatalogOld = true;
    await source.until({ state: 'paused', watermarkMs: undefined });
    await Promise.all([source.delete('new'), place.remove('kept')]);
    source.isCatalogOld = false;
    await source.caughtUp();
    expect(await place.read()).toEqual({ changed: '2', kept: '1' });
  });

  test.each(['write', 'delete'] as const)('is not harmed by the late %s of a deposed coordinator', async (late) => {
    await using source = await MemorySource.start();
    const place = await elsewhere[kind]();
    await source.put('rewritten', '1');
    await source.add({ url: place.url, deletes: true });
    await source.caughtUp();
    const delay = isBucket(place) ? delayRequest(place) : freezeCoordinator(source);
    await (late === 'write' ? source.put('deleted', 'stale') : source.delete('rewritten'));
    await delay.hasBegun;
    // The content is the same as before, so a condition on the ETag does not stop the late delete.
    await Promise.all([source.delete('deleted'), source.put('rewritten', '1')]);
    source.elect();
    await source.caughtUp();
    await delay.end();
    await source.put('last', '2');
    await source.caughtUp();
    await untilHas(place, { rewritten: '1', last: '2' });
  });
});

describe.concurrent('a target in S3', () => {
  test.each([
    ['full', 'full', 'is full', ['PUT', 'POST']],
    ['deny', 'read-only', 'refuses writes', ['PUT', 'POST', 'DELETE']],
    ['throttle', 'unreachable', 'is unreachable', ['PUT', 'POST', 'DELETE', 'HEAD']],
  ] as const)('that answers %s is called %s, and is filled when it is back', async (fault, state, text, methods) => {
    await using source = await MemorySource.start();
    const place = await elsewhere.bucket();
    await source.put('old', '1');
    await source.add({ url: place.url, deletes: true });
    await source.caughtUp();
    place.proxy.decide = ({ method }) => (methods.some((each) => each === method) ? fault : undefined);
    await source.put('new', '2');
    const writtenMs = Date.now();
    await source.until({ state, problem: expect.stringContaining(`Target copy ${text}`), pendingObjects: 1 });
    await source.delete('old');
    if (state === 'full') await untilHas(place, {});
    expect((await source.status())?.watermarkMs).toBeLessThanOrEqual(writtenMs);
    place.proxy.decide = () => undefined;
    await source.caughtUp();
    expect(await place.read()).toEqual({ new: '2' });
    await source.until({ state: 'in-sync', problem: undefined });
  });

  test('whose bucket was deleted and created again gets all objects again', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere.bucket();
    await source.put('old', '1');
    await source.add({ url: place.url });
    await source.caughtUp();
    await place.remove('old');
    await elsewhere.client.deleteBucket(place.bucket);
    await source.put('new', '2');
    const problem = expect.stringContaining(`the bucket ${place.bucket} does not exist`);
    await source.until({ state: 'unreachable', problem, watermarkMs: undefined });
    await elsewhere.client.createBucket(place.bucket);
    await source.caughtUp();
    expect(await place.read()).toEqual({ old: '1', new: '2' });
  });

  test('that is added again does not take an edited copy for its own', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere.bucket();
    await source.put('edited', 'ours');
    await source.add({ url: place.url });
    await source.caughtUp();
    await source.admin.removeTarget({ name: 'copy' });
    // With this user agent, the store keeps all metadata, as other services do for every client.
    const { client: editor } = await openS3Url(place.url, { userAgent: 'copyset-import' });
    const path = { bucket: place.bucket, key: 'edited' };
    await editor.put(path, Buffer.from('THEM'), { headers: (await editor.head(path)).headers });
    editor.close();
    await source.add({ url: place.url, deletes: true });
    await source.until({ state: 'in-sync' });
    await source.delete('edited');
    await source.caughtUp();
    expect(await place.read()).toEqual({ edited: 'THEM' });
  });

  test('that refuses one key gets the others', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere.bucket();
    place.proxy.decide = ({ method, target }) => (method === 'PUT' && target.includes('secret') ? 'deny' : undefined);
    await source.add({ url: place.url });
    await source.caughtUp();
    await source.put('secret', '1');
    const writtenMs = Date.now();
    await source.put('public', '2');
    await source.caughtUp(1);
    expect((await source.status())?.watermarkMs).toBeLessThanOrEqual(writtenMs);
    expect((await source.uncopied()).secret).toContain('AccessDenied');
    place.proxy.decide = () => undefined;
    await source.caughtUp();
    expect(await place.read()).toEqual({ secret: '1', public: '2' });
  });
});

describe.concurrent('a target in a directory', () => {
  test('reports the keys that cannot be files, and writes nothing outside', async () => {
    await using source = await MemorySource.start();
    const [parent, outside] = [elsewhere.directory().url, elsewhere.directory().url];
    const url = join(parent, 'inner');
    await Promise.all([mkdir(url, { recursive: true }), mkdir(outside)]);
    await symlink(outside, join(url, 'link'));
    await Promise.all([source.put('file', '1'), source.put('empty/', ''), source.put('deep/er/file', '1')]);
    await source.add({ url, deletes: true, overwrites: true });
    await source.caughtUp();
    const bad = ['../up', '/root', 'a//b', 'a/./b', 'x'.repeat(256), 'link/x', 'link', 'file/x', 'deep', 'data/'];
    await Promise.all([...bad, '.copyset-target/x', 'good'].map((key) => source.put(key, '2')));
    await source.caughtUp(bad.length + 1);
    expect(Object.keys(await source.uncopied()).sort()).toEqual([...bad, '.copyset-target/x'].sort());
    expect(await readDirectory(parent)).toEqual({ 'inner/file': '1', 'inner/deep/er/file': '1', 'inner/good': '2' });
    expect(await readdir(outside)).toEqual([]);
    const gone = [...bad.filter((key) => key !== 'deep'), '.copyset-target/x', 'deep/er/file', 'good'];
    await Promise.all(gone.map((key) => source.delete(key)));
    await source.caughtUp();
    expect((await readdir(url)).sort()).toEqual(['.copyset-target', 'deep', 'empty', 'file', 'link']);
    expect(await readDirectory(url)).toEqual({ deep: '2', file: '1' });
  });

  test('keeps an empty directory for which the bucket has an object', async () => {
    await using source = await MemorySource.start();
    const { url } = elsewhere.directory();
    await Promise.all([source.put('folder/', ''), source.put('folder/below/file', '1')]);
    await source.add({ url, deletes: true });
    await source.caughtUp();
    await source.delete('folder/below/file');
    await source.caughtUp();
    expect(await readdir(join(url, 'folder'))).toEqual([]);
    await source.delete('folder/');
    await source.caughtUp();
    expect(await readdir(url)).toEqual(['.copyset-target']);
  });

  test('whose disk is not mounted gets nothing', async () => {
    await using source = await MemorySource.start();
    const place = elsewhere.directory();
    await source.put('old', '1');
    await source.add({ url: place.url, deletes: true });
    await source.caughtUp();
    await rename(place.url, `${place.url}-away`);
    await mkdir(place.url);
    await Promise.all([source.delete('old'), source.put('new', '2')]);
    await source.until({ state: 'unreachable', problem: expect.stringContaining('mount'), pendingObjects: 2 });
    await rename(`${place.url}-away`, place.url);
    await source.caughtUp();
    expect(await place.read()).toEqual({ new: '2' });
  });

  test('gets no more than the limit allows, until the limit is lifted', async () => {
    await using source = await MemorySource.start();
    const place = elsewhere.directory();
    const startMs = Date.now();
    await source.put('slow', 'x'.repeat(32 * KiB));
    await source.add({ url: place.url, bytesPerSecond: 16 * KiB });
    await source.caughtUp();
    expect(Date.now() - startMs).toBeGreaterThan(1_900);
    await source.put('slower', 'x'.repeat(8 * MiB));
    await source.until({ state: 'catching-up', pendingBytes: 8 * MiB });
    await source.admin.limitTarget({ name: 'copy' });
    await source.caughtUp();
  });

  test('keeps its files when the bucket is replaced by an empty one', async () => {
    await using source = await MemorySource.start();
    const place = elsewhere.directory();
    await source.put('a', '1');
    await source.add({ url: place.url });
    await source.caughtUp();
    await source.delete('a');
    await source.storage.store.deleteBucket(bucket);
    await source.storage.store.createBucket(bucket);
    await source.until({ state: 'paused', problem: expect.stringContaining('bucket was deleted') });
    expect(await place.read()).toEqual({ a: '1' });
    await expect(source.add({ url: place.url })).rejects.toThrow('a bucket photos that was deleted');
    await source.crash();
    source.elect();
    // Only the token of the run and the progress remain.
    const records = async () => (await source.storage.kv.range({ ...allTargetStates, limit: 3 })).entries;
    await vi.waitFor(async () => expect(await records()).toHaveLength(2), patiently);
  });
});

// These tests keep the thread busy, which must not make the second store miss its deadlines in other tests.
describe('a target', () => {
  test('in S3 gets headers and metadata, and resumes a large object after a crash', async () => {
    await using source = await MemorySource.start();
    const place = await elsewhere.bucket();
    const content = randomBytes(33 * MiB);
    const headers = { contentType: 'text/csv', cacheControl: 'no-cache', metadata: { owner: 'ann' } };
    await Promise.all([
      source.put('large', content, headers),
      source.put('full', '', { metadata: { a: 'x'.repeat(2_000) } }),
    ]);
    const isCompletion = ({ method, target }: Asked) => method === 'POST' && target.includes('uploadId');
    place.proxy.next(1, 'hang', isCompletion);
    await source.add({ url: place.url, deletes: true });
    await vi.waitUntil(() => place.proxy.asked.some(isCompletion), patiently);
    await source.crash();
    source.elect();
    await source.caughtUp();
    const path = { bucket: place.bucket, key: 'large' };
    expect(await elsewhere.client.head(path)).toMatchObject({ headers, etag: expect.stringMatching(/-2$/) });
    expect(content.equals(await elsewhere.client.getBytes(path, { maxBytes: 64 * MiB }))).toBe(true);
    expect(place.proxy.asked.filter(({ target }) => target.includes('partNumber'))).toHaveLength(2);
    expect((await Array.fromAsync(elsewhere.client.listUploads(place.bucket))).flat()).toEqual([]);
    await Promise.all([source.delete('large'), source.delete('full')]);
    await untilHas(place, {});
  });

  test('is scanned in pages, and a slow object does not delay the next page', async () => {
    await using source = await MemorySource.start();
    const place = elsewhere.directory();
    const keys = Array.from({ length: 520 }, (_, at) => `k${1000 + at}`);
    for (const key of keys) await source.put(key, key);
    await source.put('a-slow', 'x'.repeat(8 * MiB));
    await source.add({ url: place.url, deletes: true, bytesPerSecond: 16 * KiB });
    await vi.waitFor(() => access(join(place.url, 'k1519')), patiently);
    await source.until({ state: 'scanning', pendingObjects: 1, watermarkMs: undefined });
    await source.crash();
    await source.admin.limitTarget({ name: 'copy' });
    source.elect();
    await source.caughtUp();
    await source.crash();
    const [deleted, kept] = [[...keys.slice(0, 30), 'k1510'], keys.slice(30).filter((key) => key !== 'k1510')];
    for (const key of deleted) await source.delete(key);
    await Promise.all([source.put('z', 'z'), source.loseLog()]);
    source.elect();
    await source.caughtUp();
    expect(Object.keys(await place.read()).sort()).toEqual(['a-slow', ...kept, 'z']);
  });

  test.skipIf(whyNoMounts !== undefined)('on a full disk says so, and is filled when it has space', async () => {
    const { url } = elsewhere.directory();
    using disk = new SmallDisk(url, { image: `${url}.image`, mebibytes: 8 });
    await using source = await MemorySource.start();
    await source.add({ url });
    await source.caughtUp();
    disk.fill(16 * KiB);
    await source.put('large', 'x'.repeat(MiB));
    await source.until({ state: 'full', problem: expect.stringContaining('no space left') });
    disk.empty();
    await source.caughtUp();
    expect((await readDirectory(url)).large).toHaveLength(MiB);
  });
});

test('a scan does not delete the copy of an object whose record is hidden', async () => {
  await using source = await MemorySource.start();
  const place = elsewhere.directory();
  await source.put('key', '1');
  await source.add({ url: place.url, deletes: true });
  await source.caughtUp();
  await source.crash();
  await hideRecord(source.storage.kv, 'object');
  await source.loseLog();
  source.elect();
  await source.caughtUp(1);
  expect(await place.read()).toEqual({ key: '1' });
});
