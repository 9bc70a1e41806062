/** Earlier releases could name blocks by SHA-256. Such blocks are cared for like all others, and keep their names. */
import { beforeEach, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { forgeFirstFragment } from '../../../test/support/forged-object.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { damage, goodCopies, listBlocks, noHeaders, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { renameBySha256 } from '../../../test/support/sha256-names.ts';
import { present } from '../../base/assert.ts';
import { concatBytes } from '../../base/bytes.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { seededRandom } from '../../base/random.ts';
import { KiB } from '../../base/units.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { nameHashOf } from '../../contracts/storage/block-name.ts';
import { parseCode } from '../../contracts/storage/erasure-code.ts';
import { placeBucket } from '../catalog/buckets.ts';
import { allMoves, moveCodec } from '../catalog/records/move.ts';
import { scanRecords } from '../catalog/stored.ts';
import { codedPlacement } from '../object/buckets.ts';
import { walkContent } from '../object/content/manifest.ts';
import { moveObjects } from '../object/move-objects.ts';
import { findObject } from '../object/objects.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import type { Storage } from '../startup/storage.ts';
import { sealNamed, toStoredForm } from '../volume/stored-form.ts';
import { repairAll } from './repair.ts';
import { scrub } from './scrubber.ts';

const body = Buffer.from(seededRandom(1).bytes(600_000));
const path = { bucket: 'models', key: 'weights' };
const atOnce = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };
const ignore = () => undefined;

let storage: MemoryStorage & Storage;
let findings: number;

const job: JobControl = {
  signal: new AbortController().signal,
  expect: ignore,
  advance: ignore,
  waitFor: ignore,
  find: () => void findings++,
};

beforeEach(async () => {
  const sizes = { bucketDefaults: { blockBytes: 256 * KiB }, limits: { maxInlineBlocks: 2 } };
  const started = await startMemoryStorage({ volumes: 6, ...sizes });
  storage = { ...started, layouts: started.repair.layouts };
  const { store, context, kv } = storage;
  await store.createBucket(path.bucket);
  await store.put(path.bucket, path.key, { body: bodyOf(body), headers: noHeaders });
  await renameBySha256(kv, {
    read: (block) => context.blocks.read(block),
    write: (block) => context.blocks.write(block, { quorum: 3 }),
  });
});

const versionOf = async (key = path.key) => (await findObject(storage.context, { ...path, key }, {})).version.record;

async function oldBlocks(classId: number): Promise<BlockAddress[]> {
  return (await listBlocks(storage)).filter((each) => each.classId === classId && nameHashOf(each.name) === 'sha256');
}

async function expectContent(key = path.key): Promise<void> {
  expect(body.equals(await readAll(await storage.store.get(path.bucket, key)))).toBe(true);
}

/** Resolves with the number of findings. */
async function scrubAndRepair(): Promise<number> {
  findings = 0;
  await scrub(storage, atOnce, { ...job, deep: true });
  const found = findings;
  await repairAll(storage, job);
  return found;
}

async function convert(placement: Parameters<typeof placeBucket>[2]['placement']): Promise<void> {
  await placeBucket(storage.kv, path.bucket, { placement, stamp: storage.context.stamps.next().stamp });
  for await (const move of scanRecords(storage.kv, moveCodec, allMoves))
    await moveObjects(storage.context, move, { expect: ignore, onObject: async () => undefined, onFull: ignore });
}

async function convertToFragments(): Promise<number> {
  const classId = await classWithCode(storage.kv, { code: parseCode('4+2') }, {});
  await convert(codedPlacement(classId));
  return classId;
}

test('old blocks are read and copied, and new content is named by BLAKE3', async () => {
  await storage.store.copy(path, { ...path, key: 'copy' }, {});
  await storage.store.put(path.bucket, 'new', { body: bodyOf(body), headers: noHeaders });
  for (const [key, hash] of Object.entries({ weights: 'sha256', copy: 'sha256', new: 'blake3' })) {
    await expectContent(key);
    expect(nameHashOf(present((await versionOf(key)).manifest, 'a manifest').name)).toBe(hash);
  }
});

test('a scrub accepts intact copies, and repairs those with wrong checksums or wrong bytes', async () => {
  expect(await scrubAndRepair()).toBe(0);
  const addresses = await oldBlocks(3);
  expect(addresses).toHaveLength(4);
  for (const address of addresses) {
    const [first, second] = await goodCopies(storage, address);
    damage(storage, present(first, 'a copy'), address);
    const volume = volumeOf(storage, present(second, 'a copy'));
    const forged = sealNamed(address.name, [Uint8Array.of(1)], address.classId);
    volume.corrupt(address, () => concatBytes(...toStoredForm(forged, volume.id)));
  }
  expect(await scrubAndRepair()).toBe(8);
  for (const address of addresses) expect(await goodCopies(storage, address)).toHaveLength(3);
});

test('a walk reads another copy of a manifest if the first has valid checksums but other bytes', async () => {
  const version = await versionOf();
  const address = { name: present(version.manifest, 'a manifest').name, classId: 3, fragment: 0 };
  const [good, ...others] = await goodCopies(storage, address);
  const forged = sealNamed(address.name, [Uint8Array.of(1)], address.classId);
  for (const id of others) volumeOf(storage, id).corrupt(address, () => concatBytes(...toStoredForm(forged, id)));
  // Reads try such a volume last.
  const registered = present(storage.registry.get(present(good, 'a copy')), 'its volume');
  registered.isUnreliable = true;
  registered.speed.askedAtMs = storage.repair.clock.monotonicMs();
  expect(await Array.fromAsync(walkContent(storage.context, version))).toHaveLength(3);
});

test('a conversion to fragments and back keeps all names, which sites compare', async () => {
  const before = await versionOf();
  const classId = await convertToFragments();
  expect(await versionOf()).toEqual({ ...before, classId });
  await expectContent();
  await convert({ classId: 2, copies: 2, writeQuorum: 2 });
  expect(await versionOf()).toEqual({ ...before, classId: 2 });
  await expectContent();
});

test('damaged and wrong fragments are rebuilt', async () => {
  const blocks = await oldBlocks(await convertToFragments());
  const fragments = blocks.flatMap((block) => [1, 2, 3, 4, 5, 6].map((fragment) => ({ ...block, fragment })));
  expect(fragments).toHaveLength(4 * 6);
  await forgeFirstFragment(storage, path);
  expect(await scrubAndRepair()).toBeGreaterThan(0);
  for (const address of fragments.filter(({ fragment }) => fragment === 2 || fragment === 5))
    damage(storage, present((await goodCopies(storage, address))[0], 'a fragment'), address);
  await expectContent();
  expect(await scrubAndRepair()).toBeGreaterThan(0);
  expect(await scrubAndRepair()).toBe(0);
  for (const address of fragments) expect(await goodCopies(storage, address)).toHaveLength(1);
});
