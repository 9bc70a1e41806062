/** Converts buckets between copies and an erasure code, and checks what else stores the bytes of a coded block anew. */

import { beforeEach, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { forgeFirstFragment } from '../../../test/support/forged-object.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { preparePurge } from '../../../test/support/replicated-blocks.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { KiB, MiB } from '../../base/units.ts';
import { parseCode } from '../../contracts/storage/erasure-code.ts';
import { placeBucket } from '../catalog/buckets.ts';
import { allMoves, moveCodec } from '../catalog/records/move.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { scanRepairQueue } from '../catalog/repair-queue.ts';
import { collectRecords, scanRecords } from '../catalog/stored.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { codedPlacement } from './buckets.ts';
import { walkContent } from './content/manifest.ts';
import { type MoveProgress, moveObjects } from './move-objects.ts';
import { findObject } from './objects.ts';

const body = Buffer.from(seededRandom(1).bytes(600_000));
const path = { bucket: 'models', key: 'weights' };
const threeCopies = 3;

let storage: MemoryStorage;
let coded: number;

beforeEach(async () => {
  const sizes = { bucketDefaults: { blockBytes: 256 * KiB }, limits: { maxInlineBlocks: 2 } };
  storage = await startMemoryStorage({ volumes: 6, ...sizes });
  coded = await classWithCode(storage.kv, { code: parseCode('4+2') }, {});
  await storage.store.createBucket('models');
  await storage.store.put('models', 'weights', { body: bodyOf(body), headers: { metadata: {} } });
  await place(coded);
});

async function place(classId: number): Promise<void> {
  const placement = classId === coded ? codedPlacement(classId) : { classId, copies: 3, writeQuorum: 2 };
  await placeBucket(storage.kv, 'models', { placement, stamp: storage.context.stamps.next().stamp });
}

/** Runs one pass of the move, and resolves with the classes of all versions. */
async function move(more: Partial<MoveProgress> = {}): Promise<number[]> {
  const progress = { expect: () => undefined, onObject: async () => undefined, onFull: () => undefined, ...more };
  for await (const each of scanRecords(storage.kv, moveCodec, allMoves))
    await moveObjects(storage.context, each, progress);
  return (await collectRecords(storage.kv, versionCodec, allVersions)).map(({ classId }) => classId);
}

test('an object is converted and converted back, and clients see no change', async () => {
  const before = await storage.store.head('models', 'weights');
  for (const classId of [coded, threeCopies]) {
    await place(classId);
    expect(await move()).toEqual([classId]);
    expect(await storage.store.head('models', 'weights')).toEqual(before);
    expect(body.equals(await readAll(await storage.store.get('models', 'weights')))).toBe(true);
  }
});

test('an encrypted download goes on after the old blocks were deleted', async () => {
  const { store, context } = storage;
  const secret = context.random.bytes(4 * MiB);
  await store.put('models', 'weights', {
    body: bodyOf(secret),
    headers: { metadata: {} },
    encryption: { kind: 'sse-s3' },
  });
  const { record } = (await findObject(context, path, {})).version;
  const pieces: Uint8Array[] = [];
  for await (const buffer of (await store.get('models', 'weights')).buffers) {
    pieces.push(Buffer.from(buffer.bytes));
    buffer.release();
    if (pieces.length > 1) continue;
    await place(threeCopies);
    expect(await move()).toEqual([threeCopies]);
    for await (const { ref } of walkContent(context, record))
      await preparePurge(storage, { name: ref.name, classId: coded }).then((purge) => purge());
  }
  expect(Buffer.concat(pieces).equals(secret)).toBe(true);
});

test('an object keeps its copies until every fragment is durable', async () => {
  const volume = storage.registry.all()[0]?.volume as MemoryVolume;
  volume.fail(new CopysetError('disk.full', 'the volume is full'));
  expect(await move()).toEqual([threeCopies]);
  volume.fail(undefined);
  expect(await move()).toEqual([coded]);
});

test('a move that must wait is not forgotten', async () => {
  let asked = 0;
  expect(await move({ mustWait: async () => ++asked > 1 })).toEqual([threeCopies]);
  expect(await move()).toEqual([coded]);
});

test('a slow node converts nothing after another one has turned the bucket back', async () => {
  const turnBack = async () => {
    await place(threeCopies);
    await move();
    return false;
  };
  expect(await move({ mustWait: turnBack })).toEqual([threeCopies]);
});

test('a wrong fragment with valid checksums is neither converted nor copied, but queued for repair', async () => {
  await move();
  await forgeFirstFragment(storage, path);
  await place(threeCopies);
  expect(await move()).toEqual([coded]);
  expect(await Array.fromAsync(scanRepairQueue(storage.kv))).toHaveLength(1);
  await expect(storage.store.copy(path, { ...path, key: 'copy' }, {})).rejects.toThrow('does not match its hash');
});
