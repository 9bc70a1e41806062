/** Helpers for tests of erasure coding: a coded class in a site in memory, and ways to spoil its fragments. */

import { present } from '../../src/base/assert.ts';
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import { partitionOf } from '../../src/contracts/storage/block-name.ts';
import { fragmentCount, parseCode } from '../../src/contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../src/contracts/storage/ids.ts';
import { changePlacement, readLayout } from '../../src/store/catalog/placement.ts';
import { codedLayout, type Slot } from '../../src/store/layout/layout.ts';
import type { CodedBlock } from '../../src/store/replica/coded/fragments.ts';
import { classWithCode } from '../../src/store/replica/coded-classes.ts';
import { wanted } from '../../src/store/replica/core/wanted.ts';
import type { RegisteredVolume } from '../../src/store/replica/volume-registry.ts';
import { readSealed } from '../../src/store/volume/read-block.ts';
import { sealAt } from '../../src/store/volume/stored-form.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from './memory-storage.ts';

export type CodedStorage = MemoryStorage & { readonly classId: number };

/** By default, the site has one volume for each fragment. */
export async function startCodedStorage(
  erasure: string,
  options: Partial<MemoryStorageOptions> = {},
): Promise<CodedStorage> {
  const code = parseCode(erasure);
  const storage = await startMemoryStorage({ volumes: fragmentCount(code), ...options });
  const classId = await classWithCode(storage.kv, { code });
  await storage.repair.layouts.refresh(classId);
  return { ...storage, classId };
}

export type PlacedFragment = {
  readonly address: BlockAddress;
  readonly volume: Volume;
  readonly registered: RegisteredVolume;
};

/** Returns where the cached layout wants a fragment. */
export function fragmentOf({ repair, registry }: MemoryStorage, block: CodedBlock, index: number): PlacedFragment {
  const layout = repair.layouts.known(block.classId);
  const slot = layout && wanted(layout, block.name)[index];
  const registered = registry.get(slot?.volume as VolumeId);
  if (slot === undefined || registered?.volume === undefined) throw new Error(`fragment ${index} has no open volume`);
  return { address: slot.address, volume: registered.volume, registered };
}

/** Writes one block with all its fragments. No object refers to it. */
export async function writeCodedBlock({ context, classId }: CodedStorage, bytes: Uint8Array): Promise<CodedBlock> {
  const written = await context.blocks.write(context.blocks.seal([bytes], classId), { quorum: 16 });
  return { name: written.ref.name, classId };
}

/** Changes one byte of a fragment, and gives it valid checksums. */
export async function forgeFragment(
  { volume, address }: Pick<PlacedFragment, 'volume' | 'address'>,
  at = 0,
): Promise<void> {
  const { payload, blockBytes } = await readSealed(volume, address);
  const forged = Buffer.concat(payload);
  forged[at] = (forged[at] as number) ^ address.fragment;
  await volume.put(sealAt(address, [forged], { blockBytes }), { replace: true });
}

/** Changes the layout so that the volumes of the block's first two fragments exchange their slots. No data moves. */
export async function exchangeSlots(
  storage: MemoryStorage,
  block: CodedBlock,
  { isMoving }: { readonly isMoving: boolean },
): Promise<void> {
  const pair: (VolumeId | undefined)[] = [0, 1].map((index) => fragmentOf(storage, block, index).volume.id);
  const before = present(await readLayout(storage.kv, block.classId), 'the layout of the class');
  const coded = present(before.record.coded, 'the slots of the class');
  const exchange = (slot: Slot): Slot =>
    pair.includes(slot.volume)
      ? { volume: pair.find((id) => id !== slot.volume), earlier: isMoving ? [slot.volume] : [] }
      : slot;
  const slots = coded.slots.map((row, partition) => (partition === partitionOf(block.name) ? row.map(exchange) : row));
  const after = codedLayout({ classId: block.classId, epoch: before.record.epoch + 1 }, { ...coded, slots });
  await changePlacement(storage.kv, { volumes: [], layouts: [{ before, after }] });
  await storage.repair.layouts.refresh(block.classId);
}
