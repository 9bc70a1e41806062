import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addBucket, changeBucket, findBucket } from './buckets.ts';
import { findCurrent, findVersion } from './find-version.ts';
import { listKeys, listVersions, type VersionListing } from './listing.ts';
import { epochKey } from './records/layout-entry.ts';
import { stampBoundCodec, stampBoundKey } from './records/stamp-bound.ts';
import type { VersionRecord } from './records/version.ts';
import { continueStamps, parseVersionId, Stamps, versionIdOf } from './stamps.ts';
import { readRecord } from './stored.ts';
import { changeVersion, type NewVersion, putVersion, removeVersion } from './versions.ts';

const guard = { classId: 3, epoch: Uint8Array.of(7) };
const keys = ['a', 'a/b', 'a/c', 'b'];

/** A bucket with a clock that the test sets. */
class TestBucket {
  readonly kv: Kv = new MemoryKv({ random: seededRandom(1) });
  nowMs = 5_000;
  readonly #clock = { ...systemClock, wallMs: () => this.nowMs };
  stamps = new Stamps(this.#clock);

  async open(): Promise<this> {
    const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
    await addBucket(this.kv, { id: '00000000000000aa' as BucketId, name: 'models', createdAtMs: 0, ...rule });
    await this.kv.commit({ put: [{ key: epochKey(3), value: guard.epoch }] });
    return this;
  }

  /** A restart: only the catalog remains. */
  async restart(): Promise<void> {
    const sleep = async (ms: number) => {
      this.nowMs += ms;
    };
    this.stamps = await continueStamps(this.kv, this.#clock, { timer: { ...systemClock, sleep } });
  }

  bucket() {
    return findBucket(this.kv, 'models');
  }

  setVersioning(versioning: 'enabled' | 'suspended') {
    return changeBucket(this.kv, 'models', (bucket) => ({ ...bucket, versioning }));
  }

  async put(key: string, etag: string): Promise<VersionRecord> {
    const version: NewVersion = {
      key,
      etag,
      homeEpoch: 0,
      isDeleteMarker: false,
      bytes: 0,
      classId: 3,
      blocks: [],
      metadata: {},
    };
    const outcome = await putVersion(this.kv, { bucket: await this.bucket(), version, stamps: this.stamps, guard });
    if (outcome.kind !== 'committed') throw new Error(outcome.kind);
    return outcome.version;
  }

  async remove(key: string, versionId?: string): Promise<VersionRecord | undefined> {
    return (await removeVersion(this.kv, await this.bucket(), key, { stamps: this.stamps, versionId })).version;
  }

  /** All versions, read in pages of `limit`. */
  async versions(limit: number, grouping = { prefix: '', delimiter: '' }): Promise<VersionListing['versions']> {
    const bucket = (await this.bucket()).record;
    const all: VersionListing['versions'][number][] = [];
    for (let after: { key: string; versionId: string | undefined } | undefined; ;) {
      const page = await listVersions(this.kv, bucket, { ...grouping, after, limit });
      all.push(...page.versions);
      expect(page.versions.length + page.commonPrefixes.length).toBeLessThanOrEqual(limit);
      const { next } = page;
      if (next === undefined) return all;
      after =
        typeof next === 'string'
          ? { key: next, versionId: undefined }
          : { key: next.key, versionId: versionIdOf(next) };
    }
  }
}

type ModelVersion = { readonly id: string; readonly etag: string; readonly isMarker: boolean };

/** The rules of S3: docs.aws.amazon.com/AmazonS3/latest/userguide/Versioning.html */
class Model {
  readonly versions = new Map<string, ModelVersion[]>(keys.map((key) => [key, []]));
  state: 'never' | 'enabled' | 'suspended' = 'never';

  add(key: string, version: ModelVersion): void {
    const kept = this.of(key).filter(({ id }) => id !== 'null' || this.state === 'enabled');
    this.versions.set(key, [version, ...kept]);
  }

  of(key: string): ModelVersion[] {
    return this.versions.get(key) ?? [];
  }

  drop(key: string, id: string): void {
    this.versions.set(
      key,
      this.of(key).filter((version) => version.id !== id),
    );
  }
}

const key = fc.constantFrom(...keys);
const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('put' as const), key }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('delete' as const), key }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('delete-version' as const), key, at: fc.nat(4) }) },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('keep' as const),
      state: fc.constantFrom('enabled' as const, 'suspended' as const),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('clock' as const), ms: fc.integer({ min: -10_000, max: 10_000 }) }),
  },
);

async function runSteps(
  subject: TestBucket,
  model: Model,
  steps: readonly (typeof step extends fc.Arbitrary<infer D> ? D : never)[],
) {
  let count = 0;
  for (const one of steps) {
    count += 1;
    if (one.kind === 'clock') subject.nowMs = Math.max(1, subject.nowMs + one.ms);
    else if (one.kind === 'keep') {
      await subject.setVersioning(one.state);
      model.state = one.state;
    } else if (one.kind === 'put') {
      const version = await subject.put(one.key, `e${count}`);
      model.add(one.key, { id: versionIdOf(version), etag: `e${count}`, isMarker: false });
    } else if (one.kind === 'delete-version') {
      const id = model.of(one.key)[one.at]?.id ?? '0000000000000001' + '0000';
      await subject.remove(one.key, id);
      model.drop(one.key, id);
    } else {
      const removed = await subject.remove(one.key);
      if (model.state === 'never') model.drop(one.key, 'null');
      else model.add(one.key, { id: versionIdOf(removed as VersionRecord), etag: '', isMarker: true });
    }
  }
}

test('versions follow the rules of S3, for any clock and page size', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), fc.integer({ min: 1, max: 7 }), async (steps, limit) => {
      const subject = await new TestBucket().open();
      const model = new Model();
      await runSteps(subject, model, steps);
      const expected = keys.flatMap((one) =>
        model.of(one).map((version, at) => ({ ...version, key: one, isLatest: at === 0 })),
      );
      const shown = (await subject.versions(limit)).map((version) => ({
        id: versionIdOf(version),
        etag: version.etag,
        isMarker: version.isDeleteMarker,
        key: version.key,
        isLatest: version.isLatest,
      }));
      expect(shown).toEqual(expected);
      const bucket = (await subject.bucket()).record;
      const { versions } = await listKeys(subject.kv, bucket, { prefix: '', delimiter: '', after: '', limit: 100 });
      const latest = keys.filter((one) => model.of(one)[0]?.isMarker === false);
      expect(versions.map((version) => version.key)).toEqual(latest);
      for (const { id, key: of, etag } of expected)
        expect((await findVersion(subject.kv, bucket, of, { versionId: id }))?.record.etag).toBe(etag);
    }),
    { numRuns: 150 },
  );
});

describe('a version', () => {
  test('id is never used again, even if the version was deleted and the clock stands still', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    const ids = new Set<string>();
    for (let round = 0; round < 5; round++) {
      const id = versionIdOf(await subject.put('a', `e${round}`));
      await subject.remove('a', id);
      ids.add(id);
    }
    expect(ids.size).toBe(5);
  });

  test('id is never used again, even after a restart with an earlier system time', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    const ids: string[] = [];
    const leaps = [0, 0, 59_000, -59_000, 3 * 3_600_000, -3 * 3_600_000, 0, 30_000, 70_000, -100_000];
    for (const leapMs of leaps) {
      subject.nowMs += leapMs;
      for (let round = 0; round < 3; round++) {
        const id = versionIdOf(await subject.put('a', 'e'));
        await subject.remove('a', id);
        ids.push(id);
      }
      await subject.restart();
    }
    expect(ids).toEqual([...new Set(ids)].toSorted());
  });

  test('id from ahead of the clock is not used again if another node deletes it after a restart', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    await subject.put('a', 'first');
    subject.nowMs -= 3_000;
    const id = versionIdOf(await subject.put('a', 'second'));
    await subject.restart();
    const stamps = new Stamps({ wallMs: () => subject.nowMs }, 0, 1);
    await removeVersion(subject.kv, await subject.bucket(), 'a', { stamps, versionId: id });
    expect(versionIdOf(await subject.put('a', 'third'))).not.toBe(id);
  });

  test('that is written after restarts loses to a later write of another site', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    for (let restarts = 0; restarts < 3; restarts++) {
      await subject.remove('a', versionIdOf(await subject.put('a', 'e')));
      await subject.restart();
    }
    const later = new Stamps({ wallMs: () => subject.nowMs + 1 }).next();
    expect((await subject.put('b', 'e')).stamp).toBeLessThan(later.stamp);
  });

  test('with an id updates the bound for stamps once a second', async () => {
    const subject = await new TestBucket().open();
    const covered = () => readRecord(subject.kv, stampBoundCodec, stampBoundKey(0));
    await subject.put('a', 'e');
    await subject.remove('a');
    expect(await covered()).toBeUndefined();
    await subject.setVersioning('enabled');
    const written = new Set<number | undefined>();
    for (let deletes = 0; deletes < 100; deletes++) {
      await subject.remove('a', versionIdOf(await subject.put('a', 'e')));
      written.add((await covered())?.record.below);
      subject.nowMs += 20;
    }
    expect(written.size).toBe(2);
  });

  test('listing skips the many old versions of a key by a seek', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    for (let round = 0; round < 60; round++) await subject.put('a', `e${round}`);
    await subject.put('b', 'last');
    const bucket = (await subject.bucket()).record;
    const { versions, next } = await listKeys(subject.kv, bucket, { prefix: '', delimiter: '', after: '', limit: 10 });
    expect([versions.map(({ etag }) => etag), next]).toEqual([['e59', 'last'], undefined]);
  });

  test('listing can continue after a version that was deleted in the meantime', async () => {
    const subject = await new TestBucket().open();
    await subject.setVersioning('enabled');
    const ids = [];
    for (const etag of ['e0', 'e1', 'e2']) ids.push(versionIdOf(await subject.put('a', etag)));
    const after = { key: 'a', versionId: ids[1] };
    await subject.remove('a', ids[1]);
    const bucket = (await subject.bucket()).record;
    const page = await listVersions(subject.kv, bucket, { prefix: '', delimiter: '', after, limit: 10 });
    expect(page.versions.map(({ etag, isLatest }) => [etag, isLatest])).toEqual([['e0', false]]);
  });

  test('keeps its id when its tags change, and the change is logged', async () => {
    const subject = await new TestBucket().open();
    const { stamp } = await subject.put('a', 'e');
    const bucket = (await subject.bucket()).record;
    const { revision } = await subject.kv.status();
    const { current: version } = await findCurrent(subject.kv, bucket, 'a');
    if (version === undefined) throw new Error('it was put');
    const options = { bucket: await subject.bucket(), stamps: subject.stamps, change: { tags: { colour: 'red' } } };
    expect((await changeVersion(subject.kv, version, options))?.stamp).toBe(stamp);
    expect(await changeVersion(subject.kv, version, options)).toBeUndefined();
    expect((await findCurrent(subject.kv, bucket, 'a')).current?.record.tags).toEqual({ colour: 'red' });
    const changes = await subject.kv.changes(revision, 10);
    expect(changes.map(({ puts }) => puts.map(({ key }) => key))).toEqual([[version.key]]);
  });

  test.each(['', 'x', '0'.repeat(19), '0'.repeat(21), 'ffffffffffffffff0000', 'NULL'])('id %j is invalid', (text) => {
    expect(() => parseVersionId(text)).toThrow('not valid in this store');
  });
});

test('a put uses the bucket settings at the time of its commit', async () => {
  const subject = await new TestBucket().open();
  const before = await subject.bucket();
  await subject.put('a', 'old');
  await subject.setVersioning('enabled');
  const version: NewVersion = {
    key: 'a',
    etag: 'new',
    homeEpoch: 0,
    isDeleteMarker: false,
    bytes: 0,
    classId: 3,
    blocks: [],
    metadata: {},
  };
  const outcome = await putVersion(subject.kv, { bucket: before, version, stamps: subject.stamps, guard });
  expect(outcome.kind).toBe('committed');
  expect((await subject.versions(10)).map(({ etag, isNull }) => [etag, isNull])).toEqual([
    ['new', false],
    ['old', true],
  ]);
});
