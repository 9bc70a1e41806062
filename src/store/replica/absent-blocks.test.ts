import { expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { raceAbort } from '../../base/async/abort.ts';
import { hasCopies } from '../volume/has-copies.ts';
import { KnownDamage } from '../volume/known-damage.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';

/** Stores a block with three copies, and deletes all but the one on the volume `last`. */
async function withLastCopy() {
  const storage = await startMemoryStorage({ volumes: 3 });
  await storage.store.createBucket('models');
  const [address, other] = [await putBlock(storage, 'models', 'one'), await putBlock(storage, 'models', 'other')];
  const [id, ...rest] = await copysetNow(storage, address);
  for (const each of rest) await deleteBlock(volumeOf(storage, each), address);
  const last = present(id && storage.registry.get(id), 'a volume');
  const findAbsent = async () => [...(await storage.context.blocks.findAbsent([other.name, address.name], address))];
  return { address, last, volume: present(last.volume, 'an open volume'), findAbsent };
}

test('a block is absent only if no volume has a copy', async () => {
  const { address, volume, findAbsent } = await withLastCopy();
  expect(await findAbsent()).toEqual([]);
  await deleteBlock(volume, address);
  expect(await findAbsent()).toEqual([address.name]);
});

test('silence is not a "no", but a volume that is known to hang is not asked', async () => {
  const { address, last, volume, findAbsent } = await withLastCopy();
  last.volume = wrapVolume(volume, { hasCopies: (_, { signal }) => raceAbort(new Promise(() => undefined), signal) });
  expect(await findAbsent()).toEqual([]);
  last.isUnreliable = true;
  expect(await findAbsent()).toEqual([address.name]);
});

test('a copy that is known to be damaged does not count, even if the driver answers for many at once', async () => {
  const { address, last, volume, findAbsent } = await withLastCopy();
  const damage = new KnownDamage();
  last.volume = damage.watch(wrapVolume(volume, { hasCopies: (...asked) => hasCopies(volume, ...asked) }));
  expect(await findAbsent()).toEqual([]);
  damage.report(address);
  expect(await findAbsent()).toEqual([address.name]);
});
