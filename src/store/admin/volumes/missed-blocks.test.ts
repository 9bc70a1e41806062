import { describe, expect, it } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOf, copysetOfPartition, partitionsOn } from '../../layout/layout.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import { blocksHeld, estimateOfflineBlocks } from './volume-status.ts';

const objects = 400;

let storage: MemoryStorage;
let layout: ClassLayout;

async function begin(copies: number): Promise<void> {
  storage = await startMemoryStorage({ volumes: 5, bucketDefaults: { copies, writeQuorum: copies } });
  await storage.store.createBucket('blocks');
  for (let key = 0; key < objects; key++) {
    await storage.store.put('blocks', `${key}`, {
      body: bodyOf(storage.context.random.bytes(100)),
      headers: noHeaders,
    });
  }
  layout = await storage.repair.layouts.refresh(copies);
}

/** The volumes are offline but still open. */
function lose(count: number): RegisteredVolume[] {
  const away = storage.registry.all().slice(0, count);
  for (const { volume } of away) (volume as MemoryVolume).fail(new CopysetError('volume.gone', 'it was deleted'));
  return away;
}

function counted(away: readonly RegisteredVolume[], now: ClassLayout = layout): number {
  return estimateOfflineBlocks(now, blocksHeld(away, storage.registry.all()));
}

describe('blocks that lack a copy because volumes are offline', () => {
  it.each([1, 3])('are all blocks of one offline volume, with %i copies', async (copies) => {
    await begin(copies);
    const blocks = await listBlocks(storage);
    const [away] = lose(1) as [RegisteredVolume];
    const held = blocks.filter(({ name }) => copysetOf(layout, name).includes(away.entry.id)).length;
    expect(held).toBeGreaterThan(50);
    expect(counted([away])).toBe(held);
  });

  it('count once if two of the volumes had them', async () => {
    await begin(3);
    const blocks = await listBlocks(storage);
    const away = lose(2);
    const lacking = blocks.filter(({ name }) => away.some(({ entry }) => copysetOf(layout, name).includes(entry.id)));
    expect(Math.abs(counted(away) - lacking.length)).toBeLessThan(0.1 * lacking.length);
    expect(counted(away)).toBeLessThan(away.reduce((sum, { volume }) => sum + (volume?.blocks ?? 0), 0));
  });

  it('are estimated by weight for a volume that was never open', async () => {
    await begin(3);
    const [away] = lose(1) as [RegisteredVolume];
    const held = away.volume?.blocks ?? 0;
    away.volume = undefined;
    expect(Math.abs(counted([away]) - held)).toBeLessThan(0.2 * held);
  });

  it('are at least one if no volume was ever open', async () => {
    await begin(3);
    for (const registered of storage.registry.all()) registered.volume = undefined;
    expect(counted(storage.registry.all())).toBeGreaterThan(0);
  });

  it('are none if no copyset contains the volume', async () => {
    await begin(3);
    const [away] = lose(1) as [RegisteredVolume];
    const others = layout.copysets.map((copyset) => copyset.filter((id) => id !== away.entry.id));
    expect(counted([away], { ...layout, copysets: others })).toBe(0);
  });

  it('are counted elsewhere if their partition is moving and can still be read', async () => {
    await begin(3);
    const away = lose(1);
    const moving = new Map(layout.partitions.map((_, partition) => [partition, copysetOfPartition(layout, partition)]));
    expect(counted(away, { ...layout, moving })).toBe(0);
  });

  it('count if their partition is moving and no other volume has them', async () => {
    await begin(1);
    const [away, target] = [...lose(1), ...storage.registry.all().slice(1, 2)] as [RegisteredVolume, RegisteredVolume];
    const held = away.volume?.blocks ?? 0;
    expect(counted([away], drained(layout, away.entry.id, target.entry.id))).toBe(held);
  });
});

/** All partitions of one volume are being moved to another, in a class with one copy. */
function drained(before: ClassLayout, from: VolumeId, to: VolumeId): ClassLayout {
  const left = before.copysets.findIndex((copyset) => copyset.includes(from));
  const right = before.copysets.findIndex((copyset) => copyset.includes(to));
  const moving = new Map(partitionsOn(before, from).map((partition) => [partition, [from]]));
  return { ...before, partitions: before.partitions.map((at) => (at === left ? right : at)), moving };
}
