import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { lifecycleOf, passesOf } from '../../../test/support/lifecycle.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { dayMs } from '../../base/units.ts';
import { changeBucket, findBucket } from '../catalog/buckets.ts';
import { rangeOf } from '../catalog/codec.ts';
import { quotaUsage, setQuota } from '../catalog/quotas.ts';
import { allEvents, eventCodec } from '../catalog/records/event.ts';
import { allLifecyclePasses, type LifecycleRule, lifecyclePassCodec } from '../catalog/records/lifecycle.ts';
import { Stamps } from '../catalog/stamps.ts';
import { collectRecords } from '../catalog/stored.ts';
import { withCommit } from '../kv/kv.ts';
import type { BucketChange, Tags } from '../object/store.ts';

const headers = { metadata: {} };
const bucket = 'logs';

/** The clock begins on 15 January 2030 at 10:30 UTC. */
async function start(versioning: BucketChange['versioning'], ...rules: readonly Partial<LifecycleRule>[]) {
  const time = { nowMs: Date.parse('2030-01-15T10:30Z') };
  const storage = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs: () => time.nowMs } });
  const { store, context, kv } = storage;
  await store.createBucket(bucket);
  await store.changeBucket(bucket, { ...(versioning && { versioning }), lifecycle: lifecycleOf(...rules) });
  const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };
  const versions = async () => (await store.listVersions(bucket, everything)).versions;
  return {
    ...storage,
    time,
    versions,
    put: (key: string, bytes = 1, tags: Tags = {}) =>
      store.put(bucket, key, { headers, tags, body: bodyOf(new Uint8Array(bytes)) }),
    /** Lists the versions as `key:size`, and delete markers as `key:-`. */
    state: async () =>
      (await versions()).map(({ key, bytes, isDeleteMarker }) => `${key}:${isDeleteMarker ? '-' : bytes}`),
    uploads: async () => (await store.listUploads(bucket, everything)).uploads.map(({ key }) => key),
    passes: () => collectRecords(kv, lifecyclePassCodec, allLifecyclePasses),
    passAt: (date: string) => {
      time.nowMs = Date.parse(`2030-${date}Z`);
      return passesOf(context).round();
    },
    /** Runs a pass ten days later, in which `act` comes between the first decision and its commit. */
    race: (act: () => Promise<unknown>) => {
      let acted: Promise<unknown> | undefined;
      time.nowMs += 10 * dayMs;
      const late = withCommit(kv, async (commit) => {
        acted ??= act();
        await acted;
        return kv.commit(commit);
      });
      return passesOf({ ...context, kv: late }).round();
    },
  };
}

describe('expiration', () => {
  test('comes at the first midnight after the days have passed, and the earliest rule wins', async () => {
    const logs = await start(undefined, { expireAfterDays: 30 }, { expireAfterDays: 3 });
    const { expiration } = await logs.put('key', 7);
    expect(expiration).toEqual({ atMs: Date.parse('2030-01-19T00:00Z'), ruleId: 'rule 2' });
    await logs.passAt('01-18T23:59:59.999');
    expect(await logs.state()).toEqual(['key:7']);
    await logs.passAt('01-19T00:00');
    expect(await logs.state()).toEqual([]);
    expect(await logs.passes()).toMatchObject([{ scannedVersions: 1, expiredVersions: 1, deletedBytes: 7 }]);
  });

  test("causes S3's lifecycle events, and none of a client's delete", async () => {
    const logs = await start('enabled', { expireAfterDays: 1, noncurrentDays: 1 });
    const { versionId } = await logs.put('key');
    const notifications = [
      { id: 'all', webhook: 'hook', arn: '', events: ['s3:LifecycleExpiration:*', 's3:ObjectRemoved:*'] },
    ];
    await changeBucket(logs.kv, bucket, (record) => ({ ...record, notifications }));
    for (const date of ['01-18T00:00', '01-21T00:00']) await logs.passAt(date);
    const events = await collectRecords(logs.kv, eventCodec, allEvents);
    expect(events.slice(0, 2)).toMatchObject([
      { name: 'LifecycleExpiration:DeleteMarkerCreated', key: 'key', principal: 's3.amazonaws.com' },
      { name: 'LifecycleExpiration:Delete', key: 'key', versionId },
    ]);
    expect(events.filter(({ name }) => name.startsWith('ObjectRemoved'))).toEqual([]);
  });

  test('needs every condition of a filter, and an enabled rule that this release understands', async () => {
    const tags = { kind: 'temp', team: 'a' };
    const filter = { prefix: 'a/', tags, largerThanBytes: 2, smallerThanBytes: 5 };
    const expireAtMs = Date.parse('2030-02-01');
    const unknownFields = [{ tag: 99, bytes: Uint8Array.of(1) }];
    const inactive = [{ isEnabled: false }, { unknownFields }].map((rule) => ({ ...rule, expireAfterDays: 1 }));
    const logs = await start(undefined, { ...filter, expireAtMs }, ...inactive);
    for (const bytes of [2, 3, 4, 5]) await logs.put(`a/${bytes}`, bytes, { ...tags, more: 'tags' });
    await logs.put('a/one tag', 3, { kind: 'temp' });
    await logs.put('a/other value', 3, { ...tags, team: 'b' });
    await logs.put('b/3', 3, tags);
    await logs.passAt('01-31T23:00');
    expect(await logs.state()).toHaveLength(7);
    await logs.passAt('02-01T00:00');
    expect(await logs.state()).toEqual(['a/2:2', 'a/5:5', 'a/one tag:3', 'a/other value:3', 'b/3:3']);
  });

  test('with versioning adds a marker, then deletes the old version, and at last the marker', async () => {
    const logs = await start('enabled', { expireAfterDays: 1, noncurrentDays: 5 });
    await logs.put('key');
    const states = [];
    for (const date of ['01-17', '01-22', '01-23', '01-24']) {
      await logs.passAt(`${date}T01:00`);
      states.push(await logs.state());
    }
    expect(states).toEqual([['key:-', 'key:1'], ['key:-', 'key:1'], ['key:-'], []]);
  });

  test('with suspended versioning replaces only the null version', async () => {
    const logs = await start('enabled', { expireAfterDays: 1 });
    for (const key of ['a', 'b']) await logs.put(key, 1);
    await logs.store.changeBucket(bucket, { versioning: 'suspended' });
    await logs.put('b', 2);
    await logs.passAt('01-20T00:00');
    expect(await logs.state()).toEqual(['a:-', 'a:1', 'b:-', 'b:1']);
    expect(await logs.passes()).toMatchObject([{ expiredVersions: 2, deletedBytes: 2 }]);
  });

  test('does not follow a system clock that jumps ahead', async () => {
    const logs = await start(undefined, { expireAfterDays: 1 });
    await logs.put('key');
    const stamps = new Stamps({ ...systemClock, wallMs: () => logs.time.nowMs + 1000 * dayMs });
    await passesOf({ ...logs.context, stamps }).round();
    expect(await logs.state()).toEqual(['key:1']);
  });
});

test('noncurrent versions age from their replacement, and the newest ones are kept', async () => {
  const logs = await start('enabled', { noncurrentDays: 2, keptNoncurrentVersions: 2 });
  for (const bytes of [1, 2]) await logs.put('key', bytes);
  await logs.passAt('03-01T12:00');
  for (const bytes of [3, 4, 5]) await logs.put('key', bytes);
  await logs.passAt('03-03T23:00');
  expect(await logs.state()).toEqual(['key:5', 'key:4', 'key:3', 'key:2']);
  await logs.passAt('12-01T00:00');
  expect(await logs.state()).toEqual(['key:5', 'key:4', 'key:3']);
});

test('a delete marker is removed only if it hides nothing', async () => {
  const logs = await start('enabled', { removesExpiredMarkers: true });
  await logs.put('hidden');
  for (const key of ['hidden', 'alone']) await logs.store.delete(bucket, key);
  await logs.passAt('01-15T10:31');
  expect(await logs.state()).toEqual(['hidden:-', 'hidden:1']);
});

test('old uploads are aborted, and the quota gets back the space of parts and versions', async () => {
  const logs = await start(undefined, { prefix: 'a', abortUploadsAfterDays: 2, expireAfterDays: 2 });
  await setQuota(logs.kv, bucket, 200_000, logs.context);
  for (const key of ['a', 'b']) {
    const id = await logs.store.createUpload(bucket, key, { headers });
    await logs.store.putPart({ bucket, key, id }, 1, bodyOf(new Uint8Array(5000)));
    for (let at = 0; at < 20; at++) await logs.put(`${key}${at}`, 2000);
  }
  await logs.passAt('01-17T23:00');
  await logs.store.createUpload(bucket, 'a new one', { headers });
  await logs.passAt('01-18T00:00');
  expect(await logs.uploads()).toEqual(['a new one', 'b']);
  expect(await quotaUsage(logs.kv, (await findBucket(logs.kv, bucket)).record)).toEqual({
    bytes: 45_000 + 2 * (1024 + 10),
    objects: 20,
  });
  expect((await logs.kv.range({ ...rangeOf('part'), limit: 9 })).entries).toHaveLength(1);
});

describe.each([undefined, 'enabled', 'suspended'] as const)('with versioning %s, an object survives', (versioning) => {
  const rule = { tags: { temp: 'yes' }, expireAfterDays: 1, abortUploadsAfterDays: 1 };
  type Logs = Awaited<ReturnType<typeof start>>;
  test.each([
    ['an overwrite with the same content', (logs: Logs) => logs.put('key', 1, rule.tags)],
    ['a change of tags', (logs: Logs) => logs.store.changeObject(bucket, 'key', { tags: {} })],
    ['the removal of the rule', (logs: Logs) => logs.store.changeBucket(bucket, { lifecycle: undefined })],
  ])('after %s just before its expiration', async (_, act) => {
    const logs = await start(versioning, rule);
    await logs.put('key', 1, rule.tags);
    await logs.race(() => act(logs));
    expect((await logs.state())[0]).toBe('key:1');
  });
});

describe('a race', () => {
  test('with the removal of a delete marker keeps the version that is current again', async () => {
    const logs = await start('enabled', { noncurrentDays: 1 });
    await logs.put('key');
    const { versionId } = await logs.store.delete(bucket, 'key');
    await logs.race(() => logs.store.delete(bucket, 'key', { versionId }));
    expect(await logs.state()).toEqual(['key:1']);
  });

  test('with the removal of a kept version keeps the next one', async () => {
    const logs = await start('enabled', { noncurrentDays: 1, keptNoncurrentVersions: 1 });
    const [, second] = [await logs.put('key', 1), await logs.put('key', 2), await logs.put('key', 3)];
    await logs.race(() => logs.store.delete(bucket, 'key', { versionId: second.versionId }));
    expect(await logs.state()).toEqual(['key:3', 'key:1']);
  });

  test('with a new null version keeps that version', async () => {
    const logs = await start('suspended', { removesExpiredMarkers: true });
    await logs.store.delete(bucket, 'key');
    await logs.race(() => logs.put('key'));
    expect(await logs.state()).toEqual(['key:1']);
  });

  test('with the removal of the rule keeps the upload', async () => {
    const logs = await start(undefined, { abortUploadsAfterDays: 1 });
    await logs.store.createUpload(bucket, 'key', { headers });
    await logs.race(() => logs.store.changeBucket(bucket, { lifecycle: undefined }));
    expect(await logs.uploads()).toEqual(['key']);
  });

  test('with another change of the bucket only delays the expiration', async () => {
    const logs = await start(undefined, { expireAfterDays: 1 });
    await logs.put('key');
    await logs.race(() => logs.store.changeBucket(bucket, { tags: { team: 'a' } }));
    await passesOf(logs.context).round();
    expect(await logs.state()).toEqual([]);
  });
});

describe('object lock', () => {
  async function startLocked() {
    const logs = await start('enabled', { expireAfterDays: 1, noncurrentDays: 1 });
    await logs.store.changeBucket(bucket, { objectLock: {} });
    return logs;
  }

  test('keeps versions until their protection ends, but allows delete markers', async () => {
    const logs = await startLocked();
    const untilMs = Date.parse('2030-06-01');
    const locks = {
      compliance: { retention: { mode: 'COMPLIANCE', untilMs } },
      governance: { retention: { mode: 'GOVERNANCE', untilMs } },
      hold: { hasLegalHold: true },
      none: { hasLegalHold: false },
    } as const;
    for (const [key, lock] of Object.entries(locks)) {
      await logs.put(key);
      await logs.store.changeObject(bucket, key, { lock });
    }
    const left = async () => (await logs.state()).filter((version) => version.endsWith(':1'));
    for (const date of ['02-01', '03-01']) await logs.passAt(`${date}T00:00`);
    expect((await logs.store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 9 })).objects).toEqual([]);
    expect(await left()).toEqual(['compliance:1', 'governance:1', 'hold:1']);
    expect(await logs.passes()).toMatchObject([{ protectedVersions: 3, expiredVersions: 1 }]);
    await logs.passAt('06-02T00:00');
    expect(await left()).toEqual(['hold:1']);
  });

  test('keeps a version that gets a legal hold just before its expiration', async () => {
    const logs = await startLocked();
    const { versionId } = await logs.put('key');
    await logs.store.delete(bucket, 'key');
    await logs.race(() => logs.store.changeObject(bucket, 'key', { lock: { hasLegalHold: true } }, { versionId }));
    expect(await logs.state()).toEqual(['key:-', 'key:1']);
  });
});

describe('a pass', () => {
  test('continues after a restart, reads only the prefixes of the rules, and is not repeated at once', async () => {
    const prefixes = ['c', 'a/x', 'a', '\uffff', '\u{1f600}'];
    const logs = await start('enabled', ...prefixes.map((prefix) => ({ prefix, noncurrentDays: 1 })));
    const keys = ['a', 'a/x', 'b', 'c', '\uffff', '\u{1f600}'];
    for (const key of keys) for (const bytes of [1, 2]) await logs.put(key, bytes);
    logs.time.nowMs += 10 * dayMs;
    const positions = [];
    for (let round = 0; round < 6; round++) {
      await passesOf(logs.context, 0).round();
      positions.push((await logs.passes())[0]?.after);
    }
    expect(positions).toEqual(['a', 'a/x', 'c', '\uffff', '\u{1f600}', '\u{1f600}']);
    expect((await logs.state()).filter((version) => version.endsWith(':1'))).toEqual(['b:1']);
    expect(await logs.passes()).toMatchObject([{ scannedVersions: 10, endedAtMs: logs.time.nowMs }]);
    await logs.store.changeBucket(bucket, { lifecycle: undefined });
    await passesOf(logs.context).round();
    expect(await logs.passes()).toEqual([]);
  });

  test('records a failure, and ends once the catalog works again', async () => {
    const logs = await start(undefined, { expireAtMs: 0 });
    await logs.put('key');
    const failing = withCommit(logs.kv, (commit) =>
      commit.delete === undefined ? logs.kv.commit(commit) : Promise.reject(new CopysetError('timeout', 'too slow')),
    );
    await passesOf({ ...logs.context, kv: failing }).round();
    expect(await logs.passes()).toMatchObject([{ problem: 'too slow' }]);
    await passesOf(logs.context).round();
    expect([await logs.state(), (await logs.passes())[0]?.problem]).toEqual([[], undefined]);
  });
});
