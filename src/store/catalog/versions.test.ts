import { beforeEach, describe, expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { seededRandom } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import type { Kv, Put } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addBucket, findBucket, removeBucket } from './buckets.ts';
import { findCurrent } from './find-version.ts';
import type { BucketRecord } from './records/bucket.ts';
import { epochKey } from './records/layout-entry.ts';
import { versionCodec } from './records/version.ts';
import { Stamps } from './stamps.ts';
import { absent, type Stored } from './stored.ts';
import { type NewVersion, type PutVersion, putVersion, removeVersion } from './versions.ts';

const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
const guard = { classId: 3, epoch: Uint8Array.of(7) };

let kv: Kv;
let nowMs = 1000;
let stamps: Stamps;
let bucket: Stored<BucketRecord>;
beforeEach(async () => {
  nowMs = 1000;
  stamps = new Stamps({ ...systemClock, wallMs: () => nowMs });
  kv = new MemoryKv({ random: seededRandom(1) });
  await addBucket(kv, { id: '00000000000000aa' as BucketId, name: 'models', createdAtMs: 0, ...rule });
  await kv.commit({ put: [{ key: epochKey(3), value: guard.epoch }] });
  bucket = await findBucket(kv, 'models');
});

function newVersion(key: string, etag: string): NewVersion {
  const flags = { site: 0, homeEpoch: 0, isDeleteMarker: false };
  return { key, etag, ...flags, bytes: 0, classId: 3, blocks: [], metadata: {} };
}

function put(etag: string, request: Partial<PutVersion> = {}) {
  return putVersion(kv, { bucket, version: newVersion('weights', etag), stamps, guard, ...request });
}

async function etagNow(): Promise<string | undefined> {
  return (await findCurrent(kv, bucket.record, 'weights')).current?.record.etag;
}

describe('a put of a version', () => {
  test('replaces the previous one with a greater stamp, even if the clock stands still or goes back', async () => {
    const stamps: number[] = [];
    for (const [etag, atMs] of [
      ['a', 1000],
      ['b', 1000],
      ['c', 500],
      ['d', 2000],
    ] as const) {
      nowMs = atMs;
      const outcome = await put(etag);
      if (outcome.kind === 'committed') stamps.push(outcome.version.stamp);
      expect(await etagNow()).toBe(etag);
    }
    expect(stamps).toHaveLength(4);
    expect(stamps).toEqual([...new Set(stamps)].sort((left, right) => left - right));
  });

  test('commits nothing if the layout has changed', async () => {
    await put('a');
    await kv.commit({ put: [{ key: epochKey(3), value: Uint8Array.of(8) }] });
    expect(await put('b')).toEqual({ kind: 'layout-moved' });
    expect(await etagNow()).toBe('a');
  });

  test('commits nothing if another expectation fails', async () => {
    expect(await put('a', { expect: [absent(bucket.key)] })).toEqual({ kind: 'lost-race' });
    expect(await etagNow()).toBeUndefined();
  });

  test('fails in a deleted bucket, even if it was created again', async () => {
    await removeBucket(kv, 'models');
    await expect(put('a')).rejects.toMatchObject({ code: 'not_found', details: { what: 'bucket' } });
    await addBucket(kv, { id: '00000000000000ab' as BucketId, name: 'models', createdAtMs: 0, ...rule });
    await expect(put('a')).rejects.toMatchObject({ code: 'not_found' });
  });

  test('checks its condition again after every conflict', async () => {
    const seen: (string | undefined)[] = [];
    const condition = (current: { readonly etag: string } | undefined) => void seen.push(current?.etag);
    const schedule = new FaultSchedule({ seed: 1, maxDelayMs: 20 });
    schedule.force('commit', 'delay');
    const slow = withKvFaults(kv, { schedule, clock: systemClock });
    const version = newVersion('weights', 'slower');
    const slower = putVersion(slow, { bucket, version, stamps, guard, condition });
    await put('faster');
    const outcome = await slower;
    expect(outcome.kind).toBe('committed');
    expect(seen).toEqual([undefined, 'faster']);
    expect(await etagNow()).toBe('slower');
  });

  test('many times in parallel: each is one change, and the last one is current', async () => {
    const { revision } = await kv.status();
    await Promise.all(Array.from({ length: 8 }, (_, index) => put(`e${index}`)));
    const changes = await kv.changes(revision, 100);
    const written = changes.map(({ puts: [put] }) => put as Put);
    expect(written).toHaveLength(8);
    expect(changes.map(({ deletes }) => deletes)).toEqual([[], ...written.slice(0, -1).map(({ key }) => [key])]);
    const last = versionCodec.decode(written.at(-1)?.value as Uint8Array);
    expect((await findCurrent(kv, bucket.record, 'weights')).current?.record).toEqual(last);
  });
});

describe('deleting a bucket and writing to it', () => {
  test('cannot both succeed', async () => {
    const outcomes = await Promise.allSettled([put('a'), removeBucket(kv, 'models')]);
    const exists = (await kv.get(bucket.key)) !== undefined;
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    expect((await etagNow()) !== undefined).toBe(exists);
  });
});

describe('a delete', () => {
  test('of a missing object fails if the catalog accepts no commits', async () => {
    const schedule = new FaultSchedule({ seed: 1 });
    schedule.force('commit', 'error');
    const readOnly = withKvFaults(kv, { schedule, clock: systemClock });
    await expect(removeVersion(readOnly, bucket, 'weights', { stamps })).rejects.toMatchObject({
      code: 'kv.unreachable',
    });
  });

  test('of a missing object deletes one that is put at the same time', async () => {
    const schedule = new FaultSchedule({ seed: 1, maxDelayMs: 20 });
    schedule.force('commit', 'delay');
    const slow = withKvFaults(kv, { schedule, clock: systemClock });
    const removal = removeVersion(slow, bucket, 'weights', { stamps });
    await put('a');
    expect((await removal).version?.etag).toBe('a');
    expect(await etagNow()).toBeUndefined();
  });

  test('is logged, and can be repeated', async () => {
    await put('a');
    const { revision } = await kv.status();
    expect((await removeVersion(kv, bucket, 'weights', { stamps })).version?.etag).toBe('a');
    expect((await removeVersion(kv, bucket, 'weights', { stamps })).version).toBeUndefined();
    expect(await etagNow()).toBeUndefined();
    const [change, ...more] = await kv.changes(revision, 10);
    expect(more).toEqual([]);
    expect(change?.deletes).toHaveLength(1);
  });

  test('does not affect longer or shorter keys', async () => {
    for (const key of ['weight', 'weights', 'weights/1']) await put('a', { version: newVersion(key, key) });
    await removeVersion(kv, bucket, 'weights', { stamps });
    for (const key of ['weight', 'weights/1'])
      expect((await findCurrent(kv, bucket.record, key)).current?.record.etag).toBe(key);
  });
});
