/** Blocks on twelve volumes in memory, so that each volume has only some of the partitions. */
import { vi } from 'vitest';
import { present } from '../../src/base/assert.ts';
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import { partitionOf } from '../../src/contracts/storage/block-name.ts';
import type { VolumeId } from '../../src/contracts/storage/ids.ts';
import { scanRepairQueue } from '../../src/store/catalog/repair-queue.ts';
import { copysetOf } from '../../src/store/layout/layout.ts';
import { setVolumeState } from '../../src/store/replica/change-volumes.ts';
import { movePartitions } from '../../src/store/replica/move-partitions.ts';
import type { RegisteredVolume } from '../../src/store/replica/volume-registry.ts';
import type { Storage } from '../../src/store/startup/storage.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { deleteBlock } from './delete-block.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from './memory-storage.ts';
import { putBlock, volumeOf } from './replicated-blocks.ts';

export class SpreadBlocks {
  readonly storage: MemoryStorage & Storage;
  readonly blocks: BlockAddress[] = [];
  readonly volumes: readonly Volume[];

  constructor(storage: MemoryStorage) {
    this.storage = { ...storage, layouts: storage.repair.layouts };
    this.volumes = storage.registry.answering();
  }

  static async start(options: Partial<MemoryStorageOptions> = {}): Promise<SpreadBlocks> {
    const spread = new SpreadBlocks(await startMemoryStorage({ volumes: 12, graceMs: 0, ...options }));
    await spread.storage.store.createBucket('models');
    for (let at = 0; at < 60; at++) spread.blocks.push(await putBlock(spread.storage, 'models', `${at}`));
    return spread;
  }

  registered(index: number): RegisteredVolume {
    return present(this.storage.registry.all()[index], `volume ${index}`);
  }

  id(index: number): VolumeId {
    return this.registered(index).entry.id;
  }

  /** The blocks that the layout wants on the volume. */
  blocksOn(index: number): BlockAddress[] {
    const layout = present(this.storage.layouts.known(3), 'the layout');
    return this.blocks.filter(({ name }) => copysetOf(layout, name).includes(this.id(index)));
  }

  async erase(index: number, blocks: readonly BlockAddress[]): Promise<void> {
    for (const block of blocks) await deleteBlock(volumeOf(this.storage, this.id(index)), block);
  }

  /** Begins the moves that empty the volume. */
  async drain(index: number): Promise<void> {
    await setVolumeState(this.storage.kv, this.id(index), { state: 'draining', reason: 'asked for' });
    await this.storage.layouts.refreshAll();
  }

  async finishMoves(): Promise<void> {
    await movePartitions(this.storage.repair, async () => undefined);
  }

  /** The names of the blocks in the repair queue. */
  async queued(): Promise<Set<string>> {
    return new Set(await Array.fromAsync(scanRepairQueue(this.storage.kv), ({ record }) => record.name));
  }

  /** Returns the partitions that any volume is asked to list while `work` runs. */
  async listedDuring(work: () => Promise<unknown>): Promise<Set<number>> {
    const spies = this.volumes.map((volume) => vi.spyOn(volume, 'list'));
    await work();
    const partitions = spies.flatMap((spy) => spy.mock.calls.flatMap(([{ partition }]) => partition ?? []));
    for (const spy of spies) spy.mockRestore();
    return new Set(partitions);
  }
}

export function namesOf(blocks: readonly BlockAddress[]): Set<string> {
  return new Set(blocks.map(({ name }) => name));
}

export function partitionsOf(blocks: readonly BlockAddress[]): Set<number> {
  return new Set(blocks.map(({ name }) => partitionOf(name)));
}
