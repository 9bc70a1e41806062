/**
 * Finds out which of many blocks a site lacks, with one call for each volume. That is much cheaper than failing to read
 * each of them. The answer is only a hint: a block that is not reported may still be missing or damaged.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { hasCopies, maxCopiesPerCall } from '../volume/has-copies.ts';
import { wanted } from './core/wanted.ts';
import type { WriteContext } from './write-copies.ts';

/** After this long, reading the blocks from other volumes is faster than waiting for a slow one. */
const answerMs = 250;

/** Returns the blocks for which at least one volume was asked, and all that were asked have answered "no". */
export async function findAbsent(
  { registry, clock }: Pick<WriteContext, 'registry' | 'clock'>,
  { layout, names }: { readonly layout: ClassLayout; readonly names: readonly BlockName[] },
  { signal }: CallOptions,
): Promise<Set<BlockName>> {
  const questions = new Map<VolumeId, BlockAddress[]>();
  for (const { address, holders } of names.flatMap((name) => wanted(layout, name))) {
    for (const id of holders) {
      // A volume that hangs would cost every call the whole timeout.
      if (!registry.isAvailable(id) || registry.get(id)?.isUnreliable !== false) continue;
      const addresses = questions.get(id) ?? [];
      addresses.push(address);
      questions.set(id, addresses);
    }
  }
  const absent = new Set([...questions.values()].flat().map(({ name }) => name));
  using limit = deadline(clock, answerMs, 'asking the volumes for blocks', { signal });
  const ask = async ([id, addresses]: [VolumeId, BlockAddress[]]) => {
    const volume = registry.volume(id);
    for (let from = 0; from < addresses.length; from += maxCopiesPerCall) {
      const some = addresses.slice(from, from + maxCopiesPerCall);
      const answers = volume && (await hasCopies(volume, some, { signal: limit.signal }).catch(throwIfBug));
      for (const [at, { name }] of some.entries()) if (answers?.[at] !== false) absent.delete(name);
    }
  };
  await Promise.all([...questions].map(ask));
  throwIfAborted(signal);
  return absent;
}
