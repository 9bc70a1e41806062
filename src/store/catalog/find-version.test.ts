/** Concurrent writes in three catalogs, which the test merges by the rule of the replication. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addBucket, changeBucket, findBucket } from './buckets.ts';
import { maxFoundNulls, scanForConflicts } from './find-version.ts';
import { listKeys, listVersions } from './listing.ts';
import type { BucketRecord } from './records/bucket.ts';
import { epochKey } from './records/layout-entry.ts';
import {
  tombstoneCodec,
  tombstonesIn,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from './records/version.ts';
import { realIdOf, Stamps } from './stamps.ts';
import { collectRecords, scanRecords } from './stored.ts';
import { putVersion, removeVersion } from './versions.ts';

const id = '00000000000000aa' as BucketId;
const guard = { classId: 3, epoch: Uint8Array.of(7) };
const everything = { prefix: '', delimiter: '', limit: 1000 };

class Site {
  readonly kv = new MemoryKv({ random: seededRandom(1) });
  readonly #stamps: Stamps;

  constructor(wallMs: () => number) {
    this.#stamps = new Stamps({ ...systemClock, wallMs });
  }

  change(change: Partial<BucketRecord>) {
    return changeBucket(this.kv, 'models', (bucket) => ({ ...bucket, ...change }));
  }

  bucket() {
    return findBucket(this.kv, 'models');
  }

  /** Returns the real id of the new version. */
  async put(etag: string, key = 'key'): Promise<string> {
    const version = { key, etag, homeEpoch: 0, isDeleteMarker: false, bytes: 0, classId: 3, blocks: [], metadata: {} };
    const outcome = await putVersion(this.kv, { bucket: await this.bucket(), version, stamps: this.#stamps, guard });
    if (outcome.kind !== 'committed') throw new Error(outcome.kind);
    return realIdOf(outcome.version);
  }

  async remove(versionId?: string): Promise<VersionRecord | undefined> {
    return (await removeVersion(this.kv, await this.bucket(), 'key', { stamps: this.#stamps, versionId })).version;
  }

  versions(): Promise<VersionRecord[]> {
    return collectRecords(this.kv, versionCodec, versionsIn(id));
  }

  async receive(...others: readonly Site[]): Promise<void> {
    for (const { kv } of others) {
      for (const range of [versionsIn(id), tombstonesIn(id)])
        for (const { key, value } of (await kv.range({ ...range, limit: 1000 })).entries)
          await this.kv.commit({ put: [{ key, value }] });
    }
    for await (const { record } of scanRecords(this.kv, tombstoneCodec, tombstonesIn(id)))
      await this.kv.commit({ delete: [versionKey(id, record)] });
  }

  async conflicts(prefix?: string) {
    const found = await Array.fromAsync(scanForConflicts(this.kv, (await this.bucket()).record, { prefix }));
    return found.filter((conflict) => conflict !== undefined);
  }

  /** Describes each conflict as `winner>other`. */
  async pairs(prefix?: string): Promise<string[]> {
    return (await this.conflicts(prefix)).map(({ winner, other }) => `${winner.etag}>${other.etag}`);
  }
}

/** All clocks tick together by default, so that later writes are newer. */
async function startSites(
  versioning?: 'enabled' | 'suspended',
  clock?: (at: number) => () => number,
  names = ['a', 'b', 'c'],
) {
  let nowMs = 1000;
  const start = async (self: string, at: number) => {
    const site = new Site(clock?.(at) ?? (() => ++nowMs));
    const writers = names.map((name) => ({ site: name, ticket: id }));
    const sites = { home: 'a', replicas: names.slice(1), epoch: 0, changeCount: 0, writers, self, selfNumber: at + 1 };
    const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false, versioning };
    await addBucket(site.kv, { id, name: 'models', createdAtMs: 0, ...rule, sites: { ...sites, ticket: id } });
    await site.kv.commit({ put: [{ key: epochKey(3), value: guard.epoch }] });
    return site;
  };
  return (await Promise.all(names.map(start))) as [Site, Site, Site];
}

describe('conflicts', () => {
  test.each([undefined, 'enabled'] as const)('only the last write of a side counts (versioning %s)', async (mode) => {
    const [a, b] = await startSites(mode);
    await a.put('a1');
    await b.put('b1');
    const loser = await b.put('b2');
    await a.put('a2');
    await a.put('a3');
    await a.receive(b);
    expect(await a.pairs()).toEqual([mode === undefined ? 'a3>b2' : 'a2>b2']);
    expect(await a.pairs('other')).toEqual([]);
    await a.remove(loser);
    expect(await a.pairs()).toEqual(mode === undefined ? [] : ['a2>b1']);
  });

  test('a delete marker can win and lose, and a version that was restored is no conflict', async () => {
    const [a, b, c] = await startSites('enabled');
    await a.remove();
    await b.put('b1');
    await a.receive(b);
    expect(await a.pairs()).toEqual(['b1>']);
    await c.remove();
    await a.receive(c);
    expect(await a.conflicts()).toMatchObject([{ isCurrent: true, other: { etag: 'b1' } }]);
    await a.put('b1');
    expect(await a.pairs()).toEqual([]);
  });

  test('versions from before the replication, and gaps that deletes leave, are no conflicts', async () => {
    const [a, b] = await startSites('enabled');
    const { sites } = (await a.bucket()).record;
    await a.change({ sites: undefined });
    for (const etag of ['old1', 'old2']) await a.put(etag);
    await a.change({ sites });
    await a.put('a1');
    await b.receive(a);
    const middle = await b.put('b1');
    await b.put('b2');
    await b.remove(middle);
    // The replication has ended here, so the next version names no parent.
    await b.change({ sites: undefined });
    await b.put('later');
    expect(await b.pairs()).toEqual([]);
  });

  const site = fc.constantFrom(0, 1, 2);
  const step = fc.tuple(fc.constantFrom('put', 'put', 'receive', 'receive', 'delete', 'by id', 'switch'), site, site);

  test('every reported pair is concurrent, and every write is reported unless a client has overwritten it', () =>
    fc.assert(
      fc.property(fc.boolean(), fc.array(step, { maxLength: 25, size: 'max' }), async (isCalm, steps) => {
        // The clocks stand still, so that stamps are often equal.
        const sites = await startSites('enabled', (at) => () => (at === 2 ? 2000 : 1000));
        const known = new Map<string, string[]>();
        for (const [at, [action, here, there]] of steps.entries()) {
          const [self, other] = [sites[here], sites[there]];
          const before = (await self.versions()).map(realIdOf);
          if (action === 'receive') await self.receive(other);
          else if (action === 'put' || isCalm) known.set(await self.put(`e${at}`), before);
          else if (action === 'delete') known.set(realIdOf((await self.remove()) as VersionRecord), before);
          else if (action === 'by id') await self.remove(before[there] ?? 'null');
          else await self.change({ versioning: there === 0 ? 'enabled' : 'suspended' });
        }
        const [a] = sites;
        await a.receive(...sites);
        const conflicts = await a.conflicts();
        for (const { winner, other } of conflicts) {
          const before = known.get(realIdOf(winner));
          // A `null` version leaves the other side of an earlier conflict in place, and so becomes its winner.
          expect(winner.isNull && other.isNull ? before?.slice(0, 1) : before).not.toContain(realIdOf(other));
        }
        const parents = [...known.values()].map(([parent]) => parent);
        const hidden = (await a.versions()).slice(1).filter((version) => !parents.includes(realIdOf(version)));
        if (isCalm) expect(conflicts.map(({ other }) => other.etag)).toEqual(hidden.map(({ etag }) => etag));
      }),
      { numRuns: 60 },
    ));
});

describe('several null versions', () => {
  async function startWithThree(versioning?: 'suspended') {
    const [a, b, c] = await startSites(versioning);
    const ids = [await a.put('a1'), await b.put('b1'), await c.put('c1'), await c.put('c2', 'later')];
    await a.receive(b, c);
    return { a, ids, bucket: (await a.bucket()).record };
  }

  test('only the newest is called null, wherever a page begins', async () => {
    const { a, ids, bucket } = await startWithThree();
    const expected = ['null', ids[1], ids[0], 'null'];
    for (const [at, versionId] of [undefined, 'null', ids[1], ids[0]].entries()) {
      const after = versionId === undefined ? undefined : { key: 'key', versionId };
      const { versions } = await listVersions(a.kv, bucket, { ...everything, after });
      expect(versions.map((version) => version.versionId)).toEqual(expected.slice(at));
    }
    const { versions } = await listKeys(a.kv, bucket, { ...everything, after: '' });
    expect(versions.map(({ etag }) => etag)).toEqual(['c1', 'c2']);
  });

  test('a write and a delete keep what a conflict has hidden, until it is restored or deleted', async () => {
    const { a, ids, bucket } = await startWithThree();
    const etags = async () => (await a.versions()).flatMap(({ key, etag }) => (key === 'key' ? etag : []));
    await a.put('a2');
    expect(await a.pairs()).toEqual(['a2>b1', 'a2>a1']);
    await a.put('b1');
    expect(await etags()).toEqual(['b1', 'a1']);
    await a.remove();
    expect(await a.pairs()).toEqual(['>a1']);
    expect((await listKeys(a.kv, bucket, { ...everything, after: '' })).versions).toMatchObject([{ key: 'later' }]);
    await a.remove(ids[0]);
    expect(await etags()).toEqual([]);
  });

  test('a delete keeps a hidden version that lies below more equal ones than it reads', async () => {
    const names = Array.from({ length: maxFoundNulls + 1 }, (_, at) => String.fromCharCode(97 + at));
    const [a, ...others] = await startSites(undefined, undefined, names);
    await a.put('hidden');
    for (const site of others) await site.put('equal');
    await a.receive(...others);
    await a.remove();
    expect((await a.versions()).map(({ etag }) => etag)).toEqual(['', 'hidden']);
  });

  test('without versioning, exactly the writes remain that no client has replaced', () => {
    const site = fc.constantFrom(0, 1, 2);
    const step = fc.tuple(fc.constantFrom('put', 'put', 'receive', 'receive', 'delete'), site, site);
    return fc.assert(
      fc.property(fc.array(step, { maxLength: 25, size: 'max' }), async (steps) => {
        const sites = await startSites();
        const unseen = new Set<string>();
        for (const [at, [action, here, there]] of steps.entries()) {
          const self = sites[here];
          if (action !== 'receive') unseen.delete((await self.versions())[0]?.etag ?? '');
          if (action === 'put') unseen.add(`e${at}`);
          await {
            put: () => self.put(`e${at}`),
            delete: () => self.remove(),
            receive: () => self.receive(sites[there]),
          }[action]();
        }
        const [a] = sites;
        await a.receive(...sites);
        const left = (await a.versions()).map(({ etag }) => etag);
        expect(new Set(left.filter(Boolean))).toEqual(unseen);
        expect((await a.conflicts()).map(({ other }) => other.etag).filter(Boolean)).toEqual(
          left.slice(1).filter(Boolean),
        );
      }),
      { numRuns: 60 },
    );
  });

  test.each([
    { versioning: 'suspended', left: ['b1', 'a1', 'c2'] },
    { versioning: undefined, left: ['', 'b1', 'a1', 'c2'] },
  ] as const)('deleting the id null leaves $left (versioning $versioning)', async ({ versioning, left }) => {
    const { a, ids } = await startWithThree(versioning);
    await a.remove('null');
    expect((await a.versions()).map(({ etag }) => etag)).toEqual(left);
    // A client that deletes what it has listed still uses the real id of the version that is now called null.
    await a.remove(ids[1]);
    expect((await a.versions()).map(({ etag }) => etag)).not.toContain('b1');
  });
});
