import { expect, test } from 'vitest';
import { afterStep, randomWeights } from '../../../../../test/support/weights.ts';
import { present } from '../../../../base/assert.ts';
import { systemClock } from '../../../../base/clock.ts';
import { seededRandom } from '../../../../base/random.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import { nameBlock } from '../../../../contracts/storage/block-name.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { type VersionRecord, versionCodec, versionKey } from '../../../../store/catalog/records/version.ts';
import { MemoryKv } from '../../../../store/kv/memory/memory-kv.ts';
import { BaseFinder } from './base-finder.ts';
import { Candidates, rankCandidates } from './candidates.ts';
import type { Receiver } from './receiver.ts';

const bucket = '0123456789abcdef' as BucketId;
const blockBytes = 8 * MiB;
const unimportant = { site: 0, homeEpoch: 0, isNull: true, isDeleteMarker: false, modifiedAtMs: 0, etag: '' };

/** The search reads only the ends of blocks, so a file is given as the list of those ends. */
function weights(seed: number, blocks = 4): Buffer[] {
  return Array.from({ length: blocks }, (_, at) => randomWeights(1_000 * seed + at, 2 * KiB));
}

const stepOf = (file: readonly Buffer[], seed = 1) => file.map((end) => afterStep(end, seed));

class Files {
  nowMs = 0;
  downloadedBytes = 0;
  readonly evicted = new Set<string>();
  readonly kv = new MemoryKv({ random: seededRandom(1) });
  readonly #ends = new Map<string, Buffer>();
  readonly #clock = { ...systemClock, monotonicMs: () => this.nowMs };
  readonly #candidates = new Candidates({ kv: this.kv, clock: this.#clock }, bucket);
  readonly #receiver: Receiver = {
    blocksIn: async ({ blocks }, { from, to }) =>
      blocks.map((ref, at) => ({ ref, at: at * blockBytes })).filter(({ at }) => at < to && at + blockBytes > from),
    read: async ({ key }, { name }) => (this.evicted.has(key) ? undefined : this.#ends.get(name)),
    downloadEnd: async (_, { ref }, bytes) => {
      this.downloadedBytes += bytes;
      return present(this.#ends.get(ref.name), 'the block');
    },
    placeOf: (version, at) => ({ ...version, bucket, at }),
  };
  readonly #finder = new BaseFinder({ candidates: this.#candidates, receiver: this.#receiver, clock: this.#clock });
  #stamp = 0;

  async add(key: string, ends: readonly Buffer[]): Promise<VersionRecord> {
    const blocks = ends.map((end) => {
      const name = nameBlock([end]);
      this.#ends.set(name, end);
      return { name, bytes: blockBytes };
    });
    const content = { classId: 0, blocks, bytes: blocks.length * blockBytes };
    const version = { ...unimportant, ...content, key, stamp: ++this.#stamp, metadata: {} };
    await this.kv.commit({ put: [{ key: versionKey(bucket, version), value: versionCodec.encode(version) }] });
    this.#candidates.note(version);
    return version;
  }

  /** Returns the key of the version's base. */
  async baseOf(version: VersionRecord): Promise<string | undefined> {
    const base = await this.#finder.find(version, { ref: present(version.blocks[0], 'a block'), at: 0 });
    return base?.ranges[0]?.of?.key;
  }

  async receive(key: string, ends: readonly Buffer[]): Promise<string | undefined> {
    return this.baseOf(await this.add(key, ends));
  }
}

test('the same rank of the last step is found among more files than are compared', async () => {
  const files = new Files();
  for (let rank = 0; rank < 40; rank++) await files.add(`step-1/rank-${rank}/model.pt`, weights(rank));
  expect(await files.receive('step-2/rank-0/model.pt', stepOf(weights(0)))).toBe('step-1/rank-0/model.pt');
  expect(files.downloadedBytes).toBe(4 * KiB);
});

test('only 16 names at each end of a key are ranked, so that deep keys cost little', async () => {
  const best = async (depth: number, keyOf: (shared: string, own: string) => string) => {
    const at = (stamp: number, own: string) => ({ key: keyOf('a/'.repeat(depth), own), stamp, site: 0, bytes: 0 });
    return (
      await rankCandidates(at(3, 'near'), [at(1, 'near'), ...Array.from({ length: 600 }, () => at(2, 'far'))], {
        clock: systemClock,
        count: 1,
      })
    )[0]?.stamp;
  };
  expect(
    await Promise.all([15, 16].map((depth) => best(depth, (shared, own) => `${shared}${own}/${'b/'.repeat(20)}`))),
  ).toEqual([1, 2]);
  expect(
    await Promise.all([14, 15].map((depth) => best(depth, (shared, own) => `${'b/'.repeat(20)}${own}/${shared}m`))),
  ).toEqual([1, 2]);
});

test('a large shard without a name finds its base, although all 40 shards before it found none', async () => {
  const files = new Files();
  for (let at = 0; at < 40; at++) expect(await files.receive(`incoming/${at}`, weights(at, 40))).toBeUndefined();
  expect(await files.receive('incoming/next', stepOf(weights(0, 40)))).toBe('incoming/0');
});

test('a folder of unrelated files is rarely sampled, but a file with a known name still finds its base', async () => {
  const files = new Files();
  await files.add('step-1/model', weights(99, 1));
  for (let at = 0; at < 8 + 32; at++) await files.receive(`step-2/state-${at}`, weights(at, 1));
  expect(files.downloadedBytes).toBe((8 + 2) * 2 * KiB);
  expect(await files.receive('step-2/model', stepOf(weights(99, 1)))).toBe('step-1/model');
});

test.each([1, 2])('shards that have only zeros in block %i are told apart', async (at) => {
  const files = new Files();
  const zeros = Buffer.alloc(2 * KiB);
  for (const shard of [1, 2, 3]) await files.add(`shard-${shard}`, weights(shard).with(at, zeros));
  expect(await files.receive('new', stepOf(weights(2)).with(at, zeros))).toBe('shard-2');
});

test('neither a copy of the file nor an evicted file is a base, and they cost no sample', async () => {
  const files = new Files();
  await files.add('old', weights(1));
  files.evicted.add('old');
  await files.add('copy', stepOf(weights(1)));
  expect(await files.receive('new', stepOf(weights(1)))).toBeUndefined();
  expect(files.downloadedBytes).toBe(0);
});

test('a long transfer replaces a base that has been deleted', async () => {
  const files = new Files();
  await files.add('1/model', weights(1));
  const second = await files.add('2/model', stepOf(weights(1)));
  const third = await files.add('3/model', stepOf(stepOf(weights(1)), 2));
  expect(await files.baseOf(third)).toBe('2/model');
  await files.kv.commit({ delete: [versionKey(bucket, second)] });
  files.nowMs += 60_000;
  expect(await files.baseOf(third)).toBe('1/model');
});
