/** One block with the code 4+2 on eight volumes in memory, for tests that move, damage and delete its fragments. */
import { present } from '../../src/base/assert.ts';
import { seededRandom } from '../../src/base/random.ts';
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import { nameBlock, partitionCount, partitionOf } from '../../src/contracts/storage/block-name.ts';
import { codedClassId } from '../../src/contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../src/contracts/storage/ids.ts';
import { changePlacement, readLayout } from '../../src/store/catalog/placement.ts';
import type { VolumeState } from '../../src/store/catalog/records/volume-entry.ts';
import { findRepair } from '../../src/store/catalog/repair-queue.ts';
import { type ClassLayout, codedLayout, type Slot } from '../../src/store/layout/layout.ts';
import { encodeBlock } from '../../src/store/replica/coded/codec.ts';
import { settledSlots } from '../../src/store/replica/core/spare.ts';
import { wanted } from '../../src/store/replica/core/wanted.ts';
import { movePartitions } from '../../src/store/replica/move-partitions.ts';
import { processRepairQueue } from '../../src/store/replica/repair-queued.ts';
import type { Storage } from '../../src/store/startup/storage.ts';
import type { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import { readWholeBlock } from '../../src/store/volume/read-block.ts';
import { bodyOf } from './bodies.ts';
import { deleteBlock } from './delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from './memory-storage.ts';
import { noHeaders } from './replicated-blocks.ts';

const code = { data: 4, parity: 2 };
const classId = codedClassId(code);
const content = seededRandom(1).bytes(140_000);
const letters = 'abcdefgh';

export const block: BlockAddress = { name: nameBlock([content]), classId, fragment: 0 };
const noRest = async () => undefined;

const rightFragments = await encodeBlock(block, [content]);
const wrongFragments = await encodeBlock(block, [content.toReversed()]);

/** The volumes are called a to h, and a *place* such as `c2` is fragment 2 on volume c. */
export class PlacedFragments {
  readonly storage: MemoryStorage & Storage;
  readonly #volumes: readonly MemoryVolume[];

  constructor(storage: MemoryStorage) {
    this.storage = { ...storage, layouts: storage.repair.layouts };
    this.#volumes = storage.registry.answering() as MemoryVolume[];
  }

  /** The block's slots begin on a to f. The block is not written yet. */
  static async start(): Promise<PlacedFragments> {
    const placed = new PlacedFragments(await startMemoryStorage({ volumes: letters.length, graceMs: 0 }));
    await placed.plan('abcdef');
    await placed.storage.store.createBucket('models', { classId, set: { blockBytes: 2 ** 18 } });
    return placed;
  }

  volume(letter: string): MemoryVolume {
    return present(this.#volumes[letters.indexOf(letter)], `volume ${letter}`);
  }

  address(index: number): BlockAddress {
    return { ...block, fragment: index + 1 };
  }

  async putObject(): Promise<void> {
    await this.storage.store.put('models', 'weights', { body: bodyOf(content), headers: noHeaders });
  }

  /** Gives the block's fragments these volumes, in order. A `-` is a hole. No other partition moves. */
  async plan(order: string): Promise<void> {
    const { kv, layouts } = this.storage.repair;
    const before = await readLayout(kv, classId);
    const ids = this.#volumes.slice(0, 6).map(({ id }) => id);
    const rows = Array<Slot[]>(partitionCount).fill(settledSlots(ids));
    const layoutOf = (slots: Slot[][]): ClassLayout =>
      codedLayout({ classId, epoch: (before?.record.epoch ?? 0) + 1 }, { kind: undefined, slots });
    const rotated = wanted(layoutOf(rows), block.name).map(({ volume }) => volume);
    const row = ids.map((id): Slot => {
      const index = rotated.indexOf(id);
      const volume = order[index] === '-' ? undefined : this.volume(order.charAt(index)).id;
      const old = before && wanted(before.record, block.name)[index];
      return { volume, earlier: old ? [old.volume, ...old.earlier].filter((each) => each !== volume) : [] };
    });
    const after = layoutOf(rows.with(partitionOf(block.name), row));
    await changePlacement(kv, { volumes: [], layouts: [{ before, after }] });
    await layouts.refresh(classId);
  }

  /** Makes one pass, and returns whether the move has ended. */
  async move(): Promise<boolean> {
    await movePartitions(this.storage.repair, noRest);
    return (await this.storage.layouts.refresh(classId)).moving.size === 0;
  }

  repairQueued(): ReturnType<typeof processRepairQueue> {
    return processRepairQueue(this.storage.repair, noRest);
  }

  /** The volumes of the block's entry in the repair queue. */
  async queued(): Promise<string | undefined> {
    const entry = await findRepair(this.storage.kv, block);
    return entry?.volumes
      .map((id) => this.letterOf(id))
      .toSorted()
      .join('');
  }

  letterOf(id: VolumeId): string {
    return letters.charAt(this.#volumes.findIndex((volume) => volume.id === id));
  }

  /** A lost volume is closed, and one in any other state is open. */
  setState(volumes: string, state: VolumeState): void {
    for (const volume of volumes.split('').map((letter) => this.volume(letter))) {
      const registered = present(this.storage.registry.get(volume.id), 'a registered volume');
      registered.entry = { ...registered.entry, state };
      registered.volume = state === 'lost' ? undefined : volume;
    }
  }

  /** Stores fragments. A place that ends with `!` gets wrong bytes with valid checksums. */
  async store(places: string): Promise<void> {
    for (const place of places.split(' ')) {
      const fragment = (place.endsWith('!') ? wrongFragments : rightFragments)[Number(place[1])];
      await this.volume(place.charAt(0)).put(present(fragment, 'a fragment'), { replace: true });
    }
  }

  async erase(places: string): Promise<void> {
    for (const place of places.split(' '))
      await deleteBlock(this.volume(place.charAt(0)), this.address(Number(place[1])));
  }

  /** All places on open volumes that have a fragment. Those with damaged or wrong bytes end with `!`. */
  async places(): Promise<string> {
    const places: string[] = [];
    for (const volume of this.storage.registry.answering()) {
      for (const { address } of await volume.list({ limit: 100 })) {
        const right = Buffer.concat(rightFragments[address.fragment - 1]?.payload ?? []);
        const isRight = await readWholeBlock(volume, address).then(
          (payload) => right.equals(payload),
          () => false,
        );
        places.push(`${this.letterOf(volume.id)}${address.fragment - 1}${isRight ? '' : '!'}`);
      }
    }
    return places.join(' ');
  }
}
