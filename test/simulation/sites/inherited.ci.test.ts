/** What becomes of open uploads and locks when the home changes. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { concatBytes } from '../../../src/base/bytes.ts';
import { countLocks } from '../../../src/store/catalog/app-locks.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import { LockExpiry } from '../../../src/store/object/app-locks.ts';
import type { CompletedPart, NewUpload } from '../../../src/store/object/store.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { countRecords } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket } from './world.ts';

const headers = { metadata: {} };
const gone = { code: 'not_found', details: { what: 'upload' } };
const lost = { code: 'precondition_failed' };
const job = { bucket, name: 'job', ttlMs: 30_000, holder: 'trainer' };
const accessKey = '';

const withStandby = (story: (sites: RolesStory) => Promise<void>) => tellRoles({ roles: { standby: 'b' } }, story);
const contextOf = (sites: RolesStory, site: string) => present(sites.site(site).running, site).context;
const preview = (sites: RolesStory, site: string) => sites.replication(site).previewTakeOver(bucket);

async function begin(sites: RolesStory, key: string, request: Partial<NewUpload> = {}, home = 'a') {
  const path = { bucket, key, id: await sites.client(home).createUpload(bucket, key, { headers, ...request }) };
  const parts: CompletedPart[] = [];
  const customerKey = request.encryption?.customerKey;
  const put = async (site: string, number: number, body: Uint8Array) => {
    const { etag } = await sites.client(site).putPart(path, number, bodyOf(body), { customerKey });
    parts[number - 1] = { number, etag };
  };
  await put(home, 1, contentOf(key, 2_500));
  return { path, parts, put, complete: (site: string) => sites.client(site).completeUpload(path, { parts }) };
}

async function failOver(sites: RolesStory, from: string, to: string): Promise<void> {
  sites.cutOff(from);
  await sites.replication(to).takeOver(bucket, { force: true });
}

async function moveTo(sites: RolesStory, site: string, options = {}): Promise<void> {
  await sites.replication(site).takeOver(bucket, options);
  await sites.settled('a', 'b', 'c');
}

/** Returns a function that lets time pass while the site looks for expired locks. */
function expiryIn(sites: RolesStory, site: string) {
  const { kv, clock } = contextOf(sites, site);
  const expiry = new LockExpiry(kv, clock);
  return async (ms: number) => {
    await expiry.round();
    await sites.clock.sleep(ms);
    await expiry.round();
  };
}

test('an upload goes on after a failover, with replaced, copied and empty parts', () =>
  withStandby(async (sites) => {
    const [second, source] = [contentOf('second', 1_024), contentOf('source', 5_000)];
    await sites.client('a').put(bucket, 'source', { headers, body: bodyOf(source) });
    const upload = await begin(sites, 'model');
    await upload.put('a', 2, contentOf('replaced', 1_024));
    await upload.put('a', 2, second);
    const copied = await sites.client('a').copyPart({ bucket, key: 'source' }, { ...upload.path, number: 3 });
    upload.parts[2] = { number: 3, etag: copied.etag };
    await upload.put('a', 5, new Uint8Array(0));
    await sites.client('a').delete(bucket, 'source');
    await sites.collect('b');
    await expect(upload.put('b', 4, second)).rejects.toMatchObject({ code: 'site.not_home' });

    await failOver(sites, 'a', 'b');
    await upload.put('b', 4, second);
    await upload.complete('b');
    expect(await sites.read('b', 'model')).toEqual(
      new Uint8Array(concatBytes(contentOf('model', 2_500), second, source, second)),
    );
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect(['a', 'b', 'c'].map((site) => countRecords(sites.site(site), 'upload'))).toEqual([0, 0, 0]);
  }));

test('an encrypted upload moves to the standby and back, and the quotas of both sites follow it', () =>
  withStandby(async (sites) => {
    const quotaBytes = 100_000;
    for (const site of ['a', 'b'])
      await setQuota(contextOf(sites, site).kv, bucket, quotaBytes, contextOf(sites, site));
    const free = () => Promise.all(['a', 'b'].map((site) => sites.store(site).freeQuota(bucket)));
    const customerKey = contentOf('key', 32);
    const upload = await begin(sites, 'model', { encryption: { kind: 'sse-c', customerKey } });
    const aborted = await begin(sites, 'aborted');
    await aborted.put('a', 1, contentOf('longer', 4_000));
    expect(new Set(await free()).size).toBe(1);

    expect(await preview(sites, 'b')).toMatchObject({ kind: 'planned', lostUploads: undefined });
    await moveTo(sites, 'b');
    await upload.put('b', 2, contentOf('end'));
    await sites.client('b').abortUpload(aborted.path);
    await moveTo(sites, 'a');
    await expect(aborted.complete('a')).rejects.toMatchObject(gone);
    await upload.complete('a');
    const content = await readAll(await sites.store('b').get(bucket, 'model', { customerKey }));
    expect(content.equals(concatBytes(contentOf('model', 2_500), contentOf('end')))).toBe(true);
    expect(await free()).toEqual([quotaBytes - 2_600, quotaBytes - 2_600]);
  }));

test('a completion can be repeated at the new home, whether or not the standby has it', () =>
  withStandby(async (sites) => {
    const [confirmed, unconfirmed] = [await begin(sites, 'confirmed'), await begin(sites, 'unconfirmed')];
    const first = await confirmed.complete('a');
    sites.cutOff('a');
    await expect(unconfirmed.complete('a')).rejects.toMatchObject({ code: 'site.unreachable' });
    await failOver(sites, 'a', 'b');
    expect(await confirmed.complete('b')).toEqual(first);
    await unconfirmed.complete('b');
    expect(sites.keys('b')).toEqual(['confirmed', 'unconfirmed']);
  }));

test('a standby gets ready only with the uploads and locks that are older than it', () =>
  tellRoles({}, async (sites) => {
    const { token } = await sites.client('a').acquireLock(job, { accessKey });
    await sites.client('a').renewLock({ ...job, token });
    const [old, failed] = [await begin(sites, 'old'), await begin(sites, 'failed')];
    await old.put('a', 2, new Uint8Array(0));
    const wrong = { parts: [{ number: 1, etag: 'wrong' }] };
    await expect(sites.client('a').completeUpload(failed.path, wrong)).rejects.toThrow();
    await sites.replication().replicate(bucket, { standby: 'b' });
    await sites.settled('a', 'b', 'c');
    await old.put('a', 2, contentOf('more'));

    await failOver(sites, 'a', 'b');
    await sites.client('b').renewLock({ ...job, token });
    for (const upload of [old, failed]) await upload.complete('b');
    expect(await sites.read('b', 'old')).toEqual(
      new Uint8Array(concatBytes(contentOf('old', 2_500), contentOf('more'))),
    );
  }));

test('an upload survives two failovers in a row, with the parts that it got in between', () =>
  withStandby(async (sites) => {
    const upload = await begin(sites, 'model');
    const aborted = await begin(sites, 'aborted');
    await failOver(sites, 'a', 'b');
    await upload.put('b', 1, contentOf('replaced', 2_500));
    await upload.put('b', 2, contentOf('end'));
    await sites.client('b').abortUpload(aborted.path);
    sites.heal();
    await sites.settled('a', 'b', 'c');

    await failOver(sites, 'b', 'a');
    await expect(aborted.complete('a')).rejects.toMatchObject(gone);
    await upload.complete('a');
    const expected = concatBytes(contentOf('replaced', 2_500), contentOf('end'));
    expect(await sites.read('a', 'model')).toEqual(new Uint8Array(expected));
  }));

test('parts that clients replace while the standby gets the upload end up the same in both sites', () =>
  tellRoles({}, async (sites) => {
    const upload = await begin(sites, 'model');
    for (let number = 2; number <= 40; number++) await upload.put('a', number, contentOf('equal', 1_024));
    await sites.replication().replicate(bucket, { standby: 'b' });
    for (let round = 0; (await sites.status('b')).standby?.state !== 'ready'; round++)
      await upload.put('a', 1 + ((round * 7) % 40), contentOf(`round ${round}`, 1_024));
    const list = (site: string) => sites.client(site).listParts(upload.path, 0, { limit: 100 });
    const before = await list('a');

    await failOver(sites, 'a', 'b');
    expect(await list('b')).toEqual(before);
    await upload.complete('b');
    expect((await sites.read('b', 'model')).byteLength).toBe(before.parts.reduce((sum, { bytes }) => sum + bytes, 0));
  }));

test('a ready standby fetches a part whose data did not go first, and keeps scratch parts too', () =>
  withStandby(async (sites) => {
    const { path } = await begin(sites, 'model');
    // Without the guard, no data goes first, as for a part that began while the standby was behind.
    await sites.store('a').putPart(path, 2, bodyOf(contentOf('late')));
    await sites.client('a').putPart(path, 3, bodyOf(contentOf('scratch')), { isScratch: true });
    await failOver(sites, 'a', 'b');
    expect((await sites.client('b').listParts(path, 0, { limit: 10 })).parts).toHaveLength(3);
  }));

test('a move loses nothing if it goes to the standby, and otherwise names the uploads', () =>
  tellRoles({}, async (sites) => {
    const old = await begin(sites, 'old');
    expect((await preview(sites, 'b')).lostUploads).toEqual({ count: 1, keys: ['old'] });
    await expect(moveTo(sites, 'b')).rejects.toThrow('1 open upload that site b cannot continue: old');
    await sites.replication().replicate(bucket, { standby: 'b' });
    await sites.settled('a', 'b', 'c');
    await moveTo(sites, 'b');
    await old.complete('b');
  }));

test('what a move to a third site has ended does not return with a failover to the standby', () =>
  withStandby(async (sites) => {
    const upload = await begin(sites, 'model');
    const { token } = await sites.client('a').acquireLock(job, { accessKey });
    expect(await preview(sites, 'c')).toMatchObject({ lostUploads: { count: 1 }, lostLocks: 1 });
    await moveTo(sites, 'c', { force: true });
    await failOver(sites, 'c', 'b');
    await expect(upload.complete('b')).rejects.toMatchObject(gone);
    await expect(sites.client('b').renewLock({ ...job, token })).rejects.toMatchObject(lost);
  }));

test('a standby that the home no longer waited for inherits nothing', () =>
  withStandby(async (sites) => {
    const upload = await begin(sites, 'model');
    const { token } = await sites.client('a').acquireLock(job, { accessKey });
    await sites.replication().replicate(bucket, { standby: null }, { force: true });
    await sites.until('site b knows the roles', async () => (await sites.status('b')).standby === undefined);
    sites.cutOff('b');
    await upload.put('a', 2, contentOf('unknown in site b'));
    await sites.replication('b').takeOver(bucket, { force: true });
    await expect(sites.client('b').listParts(upload.path, 0, { limit: 10 })).rejects.toMatchObject(gone);
    await expect(sites.client('b').renewLock({ ...job, token })).rejects.toMatchObject(lost);
  }));

test('an inherited lock keeps its token, gets its full time, and survives the failback', () =>
  withStandby(async (sites) => {
    const pass = expiryIn(sites, 'b');
    const { token } = await sites.client('a').acquireLock(job, { accessKey });
    const released = await sites.client('a').acquireLock({ ...job, name: 'released' }, { accessKey });
    await sites.client('a').releaseLock({ bucket, ...released });
    const condition = { fence: { name: job.name, token } };
    const upload = await begin(sites, 'model', condition);
    await pass(2 * job.ttlMs);
    expect(await countLocks(contextOf(sites, 'b').kv, {})).toBe(0);

    await failOver(sites, 'a', 'b');
    await pass(job.ttlMs - 1_000);
    await sites.write('b', 'latest', 'fenced', condition);
    await upload.complete('b');
    await expect(sites.client('b').renewLock({ bucket, ...released })).rejects.toMatchObject(lost);
    const other = { ...job, name: 'other' };
    await expect(sites.client('b').acquireLock(other, { accessKey })).rejects.toThrow('has a new home');

    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect((await preview(sites, 'a')).lostLocks).toBeUndefined();
    await moveTo(sites, 'a');
    await sites.write('a', 'latest', 'fenced again', condition);
    await expiryIn(sites, 'a')(job.ttlMs);
    await expect(sites.write('a', 'latest', 'late', condition)).rejects.toMatchObject(lost);
  }));
