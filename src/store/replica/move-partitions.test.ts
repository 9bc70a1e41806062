import { beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, goodCopies, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { partitionOf } from '../../contracts/storage/block-name.ts';
import { newId, type VolumeId } from '../../contracts/storage/ids.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { holdersOf } from '../layout/layout.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { changeVolumes, replicaClasses, setVolumeState } from './change-volumes.ts';
import { movePartitions } from './move-partitions.ts';
import type { RegisteredVolume } from './volume-registry.ts';

const keys = Array.from({ length: 12 }, (_, index) => `key ${index}`);
const noRest = async () => undefined;

let storage: MemoryStorage;
let schedule: FaultSchedule;
let blocks: BlockAddress[];

beforeEach(async () => {
  schedule = new FaultSchedule({ seed: 1 });
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock: systemClock });
  storage = await startMemoryStorage({ volumes: 4, kv });
  await storage.store.createBucket('models');
  blocks = [];
  for (const key of keys) blocks.push(await putBlock(storage, 'models', key));
});

async function refresh(): Promise<void> {
  for (const classId of replicaClasses) await storage.repair.layouts.refresh(classId);
}

async function drain(id: VolumeId): Promise<void> {
  await setVolumeState(storage.kv, id, { state: 'draining', reason: 'asked for' });
  await refresh();
}

async function addVolume(): Promise<VolumeId> {
  const id = newId<VolumeId>(storage.context.random);
  const domain = ['site', 'zone', 'rack', 'node', id] as const;
  const entry = { id, path: id, state: 'active', weight: 1, domain, addedAtMs: 0 } as const;
  storage.registry.set(entry, new MemoryVolume({ id, clock: storage.context.clock }));
  await changeVolumes(storage.kv, () => [entry]);
  await refresh();
  return id;
}

async function isMoving(block: BlockAddress): Promise<boolean> {
  return (await storage.repair.layouts.refresh(block.classId)).moving.has(partitionOf(block.name));
}

async function readEverything(): Promise<void> {
  for (const key of keys) expect(await readAll(await storage.store.get('models', key))).toHaveLength(100);
}

const move = () => movePartitions(storage.repair, noRest);
const first = () => storage.registry.all()[0]?.entry.id as VolumeId;

describe('after a layout change', () => {
  test('all objects are readable during the move and on the right volumes after it', async () => {
    await drain(first());
    await readEverything();
    expect((await move()).stuck).toBe(0);
    for (const block of blocks) {
      expect(await isMoving(block)).toBe(false);
      expect(await goodCopies(storage, block)).toEqual(expect.arrayContaining([...(await copysetNow(storage, block))]));
    }
    await readEverything();
  });

  test('a new volume gets its share of the copies, and all objects stay readable', async () => {
    const id = await addVolume();
    await move();
    const holding = await Promise.all(blocks.map(async (block) => (await copysetNow(storage, block)).includes(id)));
    expect(holding).toContain(true);
    expect(await volumeOf(storage, id).list({ limit: 100 })).toHaveLength(holding.filter(Boolean).length);
    await readEverything();
  });

  test('a quick pass commits only once, so that it does not starve a node that is adding volumes', async () => {
    await addVolume();
    const before = await storage.kv.status();
    await move();
    expect((await storage.kv.status()).revision - before.revision).toBe(1);
  });

  test('new writes go to the new copyset and are readable', async () => {
    await drain(first());
    const block = await putBlock(storage, 'models', 'new');
    expect((await goodCopies(storage, block)).toSorted()).toEqual([...(await copysetNow(storage, block))].toSorted());
    expect(await readAll(await storage.store.get('models', 'new'))).toHaveLength(100);
  });

  test('a partition keeps moving and stays readable while a block cannot be copied', async () => {
    await drain(first());
    const moved: BlockAddress[] = [];
    for (const block of blocks) if (await isMoving(block)) moved.push(block);
    const newHolders = async (block: BlockAddress) => {
      const held = await goodCopies(storage, block);
      return (await copysetNow(storage, block)).filter((id) => !held.includes(id));
    };
    const [block] = moved;
    if (block === undefined) throw new Error('no block moves');
    for (const id of await newHolders(block)) volumeOf(storage, id).setCapacity(0);
    expect((await move()).stuck).toBeGreaterThan(0);
    expect(await isMoving(block)).toBe(true);
    await readEverything();
  });

  test('a partition keeps moving while a previous holder is not open', async () => {
    await drain(first());
    const [leaving] = storage.registry.all() as [RegisteredVolume];
    leaving.volume = undefined;
    await move();
    const { moving } = await storage.repair.layouts.refresh(1);
    expect([...moving.values()].filter((previous) => previous.includes(first()))).toHaveLength(256);
  });

  test('the next pass notices moves that were committed without a response', async () => {
    await drain(first());
    let lost = 0;
    for (let isDone = false; !isDone;) {
      schedule.force('commit', 'unknown');
      isDone = await move().then(
        () => true,
        () => false,
      );
      lost += isDone ? 0 : 1;
    }
    expect(lost).toBeGreaterThan(0);
    for (const classId of replicaClasses) expect(storage.repair.layouts.known(classId)?.moving.size).toBe(0);
  });

  test('a pass commits nothing if the layout was replaced meanwhile', async () => {
    await drain(first());
    const before = await storage.repair.layouts.refresh(3);
    const moving = blocks.filter(({ name }) => before.moving.has(partitionOf(name)));
    let raced: Promise<unknown> | undefined;
    await movePartitions(storage.repair, async () => {
      raced ??= addVolume();
      await raced;
    });
    const after = await storage.repair.layouts.refresh(3);
    for (const { name } of moving) {
      const holders = holdersOf(after, name);
      const held = await goodCopies(storage, { name, classId: 3, fragment: 0 });
      expect(holders.some((id) => held.includes(id))).toBe(true);
    }
    await readEverything();
    await move();
    await readEverything();
  });

  test('a write placed by the old layout is placed again before it is acknowledged', async () => {
    let changed = false;
    const buffers = async function* () {
      yield { bytes: new Uint8Array(100).fill(7), release: () => undefined };
    };
    const body = {
      ...bodyOf(new Uint8Array(0)),
      buffers: buffers(),
      declaredBytes: 100,
      seal: async () => {
        await drain(first());
        await move();
        changed = true;
        return { checksum: undefined };
      },
    };
    await storage.store.put('models', 'raced', { body, headers: { metadata: {} } });
    expect(changed).toBe(true);
    expect(await readAll(await storage.store.get('models', 'raced'))).toHaveLength(100);
    const raced = (await Array.fromAsync(storage.repair.inventory.scan({ from: 0, to: 1024 }))).find(
      ({ address }) => !blocks.some(({ name }) => name === address.name),
    );
    expect(raced?.stored.map(({ volume }) => volume)).toEqual(
      expect.arrayContaining([...(await copysetNow(storage, raced?.address as BlockAddress))]),
    );
  });
});
