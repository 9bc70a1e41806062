/**
 * Nodes race with every kind of change of a bucket's size, while the quota is changed and such changes are interrupted.
 * After each commit, the test adds up the versions and parts in the catalog, and compares the quota with that sum.
 */
import { expect, test } from 'vitest';
import { equalBytes } from '../../src/base/bytes.ts';
import { CopysetError, isCopysetError } from '../../src/base/errors.ts';
import { pick } from '../../src/base/random.ts';
import { newId, type UploadId } from '../../src/contracts/storage/ids.ts';
import { changeBucket } from '../../src/store/catalog/buckets.ts';
import { addUpload, putPart, removeUpload } from '../../src/store/catalog/parts.ts';
import { planUsage, quotaUsage } from '../../src/store/catalog/quotas.ts';
import { allVersions, versionCodec, versionKey, versionsIn } from '../../src/store/catalog/records/version.ts';
import { type Stamps, versionIdOf } from '../../src/store/catalog/stamps.ts';
import { collectRecords, transact, unchanged } from '../../src/store/catalog/stored.ts';
import { findUpload, markCompleting, uploadCodec, uploadedBytes, uploadsIn } from '../../src/store/catalog/uploads.ts';
import { putVersion, removeVersion } from '../../src/store/catalog/versions.ts';
import { type Commit, withCommit } from '../../src/store/kv/kv.ts';
import { bucketId, fits, guard, newVersion, type QuotaSite, startQuotaSite } from '../support/quota-site.ts';

/** The keys have one length, so that each record counts this much. */
const recordBytes = 1024 + 2 * 8;
const keyOf = (name: string) => name.padEnd(8, '-');

class Race {
  site!: QuotaSite;
  readonly seen = { accepted: 0, refused: 0 };
  /** The true free space after each commit. It is negative while the quota is exceeded. */
  readonly #availableHistory = [Number.POSITIVE_INFINITY];
  #usedBytes = 0;
  #names = 0;

  async check({ put = [] }: Commit, { receives }: { readonly receives: boolean }): Promise<void> {
    const { catalog } = this.site;
    const versions = await collectRecords(catalog, versionCodec, versionsIn(bucketId));
    let bytes = versions.reduce((sum, version) => sum + (version.isDeleteMarker ? recordBytes : version.bytes), 0);
    for (const { id } of await collectRecords(catalog, uploadCodec, uploadsIn(bucketId)))
      bytes += recordBytes + (await uploadedBytes(catalog, id));
    const { key, record } = await this.site.bucket();
    const availableBytes = (record.quotaBytes ?? Number.POSITIVE_INFINITY) - bytes;
    const objects = versions.filter(({ isDeleteMarker }) => !isDeleteMarker).length;
    if (record.quotaBytes !== undefined) expect(await quotaUsage(catalog, record)).toEqual({ bytes, objects });
    if (put.some((each) => equalBytes(each.key, key))) expect(bytes).toBe(this.#usedBytes);
    const addsMarker = put.some(
      ({ key, value }) => key[0] === allVersions.from[0] && versionCodec.decode(value).isDeleteMarker,
    );
    if (!receives && !addsMarker && bytes > this.#usedBytes) expect(availableBytes).toBeGreaterThanOrEqual(0);
    this.#usedBytes = bytes;
    this.#availableHistory.push(availableBytes);
  }

  /** The answer to a write of new bytes must have been right at some moment during the call. */
  async #judged(bytes: number, write: () => Promise<boolean>): Promise<boolean> {
    const from = this.#availableHistory.length - 1;
    const isAccepted = await write();
    const availableHistory = this.#availableHistory.slice(from);
    if (isAccepted) expect(Math.max(...availableHistory)).toBeGreaterThanOrEqual(bytes);
    else expect(Math.min(...availableHistory)).toBeLessThan(bytes);
    this.seen[isAccepted ? 'accepted' : 'refused'] += 1;
    return isAccepted;
  }

  /** Some sizes fit into a share, some into a page, and some need many pages. */
  #size(): number {
    return recordBytes * (1 + this.site.random.integer(pick(this.site.random, [10, 200, 3000])));
  }

  async add(node: Stamps): Promise<void> {
    const bytes = this.#size();
    await this.#judged(bytes, () => this.site.put(node, keyOf(`new/${this.#names++}`), bytes));
  }

  async replace(node: Stamps): Promise<void> {
    await this.site.put(node, keyOf(`old/${this.site.random.integer(3)}`), this.#size());
  }

  async remove(stamps: Stamps): Promise<void> {
    const { catalog, kv, random, bucket } = this.site;
    const versions = await collectRecords(catalog, versionCodec, versionsIn(bucketId));
    if (versions.length === 0) return;
    const version = pick(random, versions);
    const versionId = random.integer(5) === 0 ? undefined : versionIdOf(version);
    await removeVersion(kv, await bucket(), version.key, { stamps, versionId });
  }

  async upload(stamps: Stamps): Promise<void> {
    const { kv, random } = this.site;
    const [bucket, id, key, bytes] = [await this.site.bucket(), newId<UploadId>(random), keyOf('parts'), this.#size()];
    const begun = addUpload(kv, { bucket, upload: { id, bucketId, key, startedAtMs: 0, metadata: {} }, stamps });
    if (!(await fits(begun)) || !(await begun)) return;
    const upload = await findUpload(kv, bucket.record, key, { id });
    const part = { uploadId: id, bucketId, key, number: 1, bytes, etag: '', modifiedAtMs: 0, classId: 3, blocks: [] };
    const isStored = await this.#judged(bytes, () => fits(putPart(kv, { bucket, upload, stamps, part, guard })));
    if (!isStored || random.integer(2) === 0) return removeUpload(kv, { bucket, upload, stamps });
    const ended = {
      endedUploadBytes: recordBytes + bytes,
      expect: [unchanged(await markCompleting(kv, upload))],
      delete: [upload.key],
    };
    await putVersion(kv, { bucket, version: newVersion(key, bytes), stamps, guard, ...ended });
  }

  /** Replication and restores add versions in this way. They are never refused. */
  async receive(stamps: Stamps): Promise<void> {
    const { kv } = this.site;
    const identity = { ...stamps.next(), site: stamps.origin, isNull: false };
    const version = { ...newVersion(keyOf(`got/${this.#names++}`), this.#size()), ...identity };
    await transact(kv, async () => {
      const bucket = await this.site.bucket();
      if (bucket.record.pausedUntilMs !== undefined) throw new CopysetError('busy', 'writes are paused');
      const usage = await planUsage(kv, bucket.record, { added: [version], mayExceed: true, stamps });
      const put = [{ key: versionKey(bucketId, version), value: versionCodec.encode(version) }, ...usage.put];
      return { commit: { expect: [unchanged(bucket), ...usage.expect], put }, value: undefined };
    });
  }

  /** The node may die before any of its commits. */
  async changeQuota(): Promise<void> {
    const { kv, random } = this.site;
    const mortal = withCommit(kv, async (commit) => {
      if (random.integer(12) === 0) throw new CopysetError('closed', 'the node has died');
      return kv.commit(commit);
    });
    const records = pick(random, [undefined, 1000, 4000, 4000, 8000, 8000]);
    await this.site.limit(records && records * recordBytes, mortal);
  }
}

test.each([1, 2, 3, 4, 5, 6, 7, 8])('a quota with a page for each node stays exact (seed %d)', async (seed) => {
  const race = new Race();
  const receives = seed % 2 === 0;
  const site = await startQuotaSite({ nodes: 9, seed, onCommit: (commit) => race.check(commit, { receives }) });
  race.site = site;
  if (seed % 4 < 2) await changeBucket(site.catalog, 'models', (record) => ({ ...record, versioning: 'enabled' }));
  await site.run(site.limit(4000 * recordBytes));
  const steps = [
    'add',
    'add',
    'replace',
    'upload',
    'remove',
    'remove',
    'remove',
    receives ? 'receive' : 'add',
  ] as const;
  const work = async (node: Stamps) => {
    for (let round = 0; round < 40; round++) {
      try {
        await race[site.random.integer(30) === 0 ? 'changeQuota' : pick(site.random, steps)](node);
      } catch (error) {
        if (!isCopysetError(error, 'busy', 'conflict', 'closed')) throw error;
        await site.clock.sleep(4000);
      }
    }
  };
  // Three nodes stay idle, and one has two writers.
  await site.run(Promise.all([0, 1, 2, 4, 7, 8, 8].map((number) => work(site.stamps[number] as Stamps))));
  expect(Math.min(race.seen.accepted, race.seen.refused)).toBeGreaterThan(0);
});
