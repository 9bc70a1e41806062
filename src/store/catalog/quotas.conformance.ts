/** Tests of quotas with 32 concurrent writers, for every catalog driver. */
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import { addBucket, changeBucket, findBucket } from './buckets.ts';
import { quotaUsage, setQuota } from './quotas.ts';
import { epochKey } from './records/layout-entry.ts';
import { quotaSharesOf } from './records/quota-share.ts';
import { versionCodec, versionsIn } from './records/version.ts';
import { Stamps } from './stamps.ts';
import { collectRecords } from './stored.ts';
import { type NewVersion, putVersion, removeVersion } from './versions.ts';

const guard = { classId: 3, epoch: Uint8Array.of(7) };
const stamps = new Stamps(systemClock);
const writers = 32;
/** All sizes in these tests are multiples of this one, which is larger than any of their records. */
const unit = 2048;

/**
 * Retries a change that failed with too many conflicts, as clients do. In every conflict, one of the writers succeeds.
 */
async function retryOnConflict<T>(change: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await change();
    } catch (error) {
      if (!isCopysetError(error, 'conflict')) throw error;
    }
  }
}

async function openBucket(open: () => Promise<Kv>) {
  const kv = await open();
  const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
  await addBucket(kv, { id: '00000000000000aa' as BucketId, name: 'models', createdAtMs: 0, ...rule });
  await kv.commit({ put: [{ key: epochKey(3), value: guard.epoch }] });
  const bucket = () => findBucket(kv, 'models');
  return {
    kv,
    bucket,
    limit: (units: number | undefined) => setQuota(kv, 'models', units && units * unit, { clock: systemClock }),
    /** Writes an object. Returns false if the quota rejects it. */
    put: async (key: string, units: number): Promise<boolean> => {
      const none = { isDeleteMarker: false, classId: 3, blocks: [], metadata: {} };
      const version: NewVersion = { key, etag: '', homeEpoch: 0, bytes: units * unit, ...none };
      try {
        const outcome = await retryOnConflict(async () =>
          putVersion(kv, { bucket: await bucket(), version, stamps, guard }),
        );
        return outcome.kind === 'committed';
      } catch (error) {
        if (toCopysetError(error).details.reason === 'quota') return false;
        throw error;
      }
    },
    remove: (key: string, versionId?: string) =>
      retryOnConflict(async () => removeVersion(kv, await bucket(), key, { stamps, versionId })),
    /** Computes the usage from the version records, and checks that the quota shares agree. */
    usage: async () => {
      const { record } = await bucket();
      const versions = await collectRecords(kv, versionCodec, versionsIn(record.id));
      const bytes = versions.reduce((sum, version) => sum + version.bytes, 0);
      const markers = versions.filter(({ isDeleteMarker }) => isDeleteMarker);
      const markerBytes = markers.reduce((sum, { key }) => sum + 1024 + 2 * key.length, 0);
      const objects = versions.length - markers.length;
      if (record.quotaBytes !== undefined)
        expect(await quotaUsage(kv, record)).toEqual({ bytes: bytes + markerBytes, objects });
      return { units: bytes / unit, objects };
    },
  };
}

const eachWriter = <T>(work: (writer: number) => Promise<T>) =>
  Promise.all(Array.from({ length: writers }, (_, writer) => work(writer)));

export function quotaConformance(name: string, open: () => Promise<Kv>): void {
  describe(`quotas: ${name}`, () => {
    test('32 writers fill a bucket exactly, and a delete frees quota immediately', async () => {
      const bucket = await openBucket(open);
      await bucket.limit(500);
      const written = await eachWriter(async (writer) => {
        let count = 0;
        while (await bucket.put(`${writer}/${count}`, 10)) count += 1;
        return count;
      });
      expect(written.reduce((sum, count) => sum + count)).toBe(50);
      expect(await bucket.usage()).toEqual({ units: 500, objects: 50 });
      const fullest = written.indexOf(Math.max(...written));
      await bucket.remove(`${fullest}/0`);
      expect([await bucket.put('a', 11), await bucket.put('a', 10), await bucket.put('b', 1)]).toEqual([
        false,
        true,
        false,
      ]);
      await bucket.kv.close();
    });
  });
}

export function quotaSettingTests(open: () => Promise<Kv>): void {
  test('writers that also replace and delete never exceed it', async () => {
    const bucket = await openBucket(open);
    await changeBucket(bucket.kv, 'models', (record) => ({ ...record, versioning: 'suspended' }));
    await bucket.put('0', 500);
    await bucket.limit(2000);
    await eachWriter(async (writer) => {
      for (let round = 0; round < 6; round++) {
        await bucket.put(`${(writer * 7 + round) % 20}`, 1 + ((writer * 37 + round * 101) % 300));
        if (round % 3 === 2) await bucket.remove(`${(writer + round) % 20}`, 'null');
        const usage = await quotaUsage(bucket.kv, (await bucket.bucket()).record);
        expect(usage?.bytes).toBeLessThanOrEqual(2000 * unit);
      }
    });
    await bucket.usage();
    await bucket.kv.close();
  });

  test('a quota below the size of the bucket refuses writes until enough is deleted', async () => {
    const bucket = await openBucket(open);
    for (const key of ['a', 'b', 'c']) await bucket.put(key, 100);
    await bucket.limit(150);
    expect(await bucket.usage()).toEqual({ units: 300, objects: 3 });
    expect([await bucket.put('d', 1), await bucket.put('a', 100), await bucket.put('a', 99)]).toEqual([
      false,
      true,
      true,
    ]);
    await bucket.remove('b');
    expect(await bucket.put('d', 1)).toBe(false);
    await bucket.remove('c');
    expect([await bucket.put('d', 52), await bucket.put('d', 51)]).toEqual([false, true]);
    await bucket.limit(300);
    expect([await bucket.usage(), await bucket.put('e', 150)]).toEqual([{ units: 150, objects: 2 }, true]);
    await bucket.limit(undefined);
    expect(await bucket.put('f', 1000)).toBe(true);
    await bucket.limit(2000);
    expect(await bucket.usage()).toEqual({ units: 1300, objects: 4 });
  });

  test('counts old versions, and a delete marker even if the quota is full', async () => {
    const bucket = await openBucket(open);
    await changeBucket(bucket.kv, 'models', (record) => ({ ...record, versioning: 'enabled' }));
    await bucket.limit(100);
    expect([await bucket.put('a', 60), await bucket.put('a', 60), await bucket.put('a', 40)]).toEqual([
      true,
      false,
      true,
    ]);
    await bucket.remove('a');
    expect(await bucket.usage()).toEqual({ units: 100, objects: 2 });
  });

  test('writes wait while the objects are counted, and continue if the count was interrupted', async () => {
    const bucket = await openBucket(open);
    const pauseUntil = (pausedUntilMs: number) =>
      changeBucket(bucket.kv, 'models', (record) => ({ ...record, pausedUntilMs }));
    await pauseUntil(systemClock.wallMs() + 60_000);
    await expect(bucket.put('a', 1)).rejects.toMatchObject({ code: 'busy' });
    await expect(bucket.remove('a')).rejects.toMatchObject({ code: 'busy' });
    // The second pause was begun by a clock that was an hour ahead.
    for (const untilMs of [1, systemClock.wallMs() + 3_600_000]) {
      await pauseUntil(untilMs);
      expect(await bucket.put('a', 1)).toBe(true);
      expect((await bucket.bucket()).record.pausedUntilMs).toBeUndefined();
    }
  });

  test('the count is exact while 32 writers continue', async () => {
    const bucket = await openBucket(open);
    let isSet = false;
    const writing = eachWriter(async (writer) => {
      for (let count = 0; !isSet || count < 5; count++) {
        await bucket.put(`${writer}/${count}`, 7).catch((error) => expect(error.code).toBe('busy'));
        if (count % 2 === 0) await bucket.remove(`${writer}/${count}`).catch(() => undefined);
        await systemClock.sleep(0);
      }
    });
    await bucket.limit(10 ** 9);
    isSet = true;
    await writing;
    await bucket.usage();
  });

  test('removing the quota deletes its shares', async () => {
    const bucket = await openBucket(open);
    await bucket.limit(100);
    const { id } = (await bucket.bucket()).record;
    await bucket.limit(undefined);
    expect((await bucket.kv.range({ ...quotaSharesOf(id), limit: 1 })).entries).toEqual([]);
  });
}
