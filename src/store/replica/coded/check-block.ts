/**
 * The full check of a coded block. Bad memory or a bug can store a wrong fragment with valid checksums, and only the
 * block's name shows that.
 *
 * 1. Keep the fragment in each slot, so that no delete that was decided earlier can remove it, and read it.
 * 2. Recover the block (block-search.ts). If that fails, change nothing.
 * 3. Encode the block again, and write each fragment that is missing or differs.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { totalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { SealedBlock } from '../../volume/stored-form.ts';
import type { PutOptions } from '../../volume/volume.ts';
import type { ReadContext } from '../cached-copies.ts';
import type { StoredAt } from '../core/listed-block.ts';
import type { Layouts } from '../layouts.ts';
import type { SpaceGuard } from '../space-guard.ts';
import { withVolumeTimeout } from '../volume-registry.ts';
import { BlockSearch } from './block-search.ts';
import { encodeBlock, type Fragment, isRight } from './codec.ts';
import type { CodedBlock } from './fragments.ts';

type CheckContext = { readonly layouts: Layouts; readonly read: ReadContext };
type WritingContext = CheckContext & { readonly spaceGuard: SpaceGuard };

export type CheckResult = {
  readonly written: readonly VolumeId[];
  /** The volumes that are not known to have their fragment now. Holes are not listed. */
  readonly unrepaired: readonly VolumeId[];
  /** Those of `unrepaired` that did not answer. */
  readonly unchecked: readonly VolumeId[];
  /** The volumes whose fragment had valid checksums but wrong bytes. */
  readonly wrong: readonly VolumeId[];
  /** The bytes that were written. */
  readonly bytes: number;
  readonly readBytes: number;
};

type Finding = Fragment | 'missing' | 'damaged' | 'unreachable';

/**
 * Gives every slot that has a volume its right fragment. Rejects with `block.unavailable` if the block cannot be
 * recovered now. The caller must allow for the memory of k+2m fragments.
 */
export async function checkCodedBlock(
  context: WritingContext,
  block: CodedBlock,
  { signal }: CallOptions = {},
): Promise<CheckResult> {
  const { layouts, read } = context;
  using search = new BlockSearch(read, await layouts.current(block.classId, { signal }), block, { signal });
  const places = search.slots.flatMap(({ volume, address }) => (volume === undefined ? [] : { volume, address }));
  const findings = await Promise.all(places.map((place) => keepAndRead(read, search, place, { signal })));
  const encoded = await encodeBlock(block, await search.recover(), { signal });
  const outcomes = await allDone(
    places.map(async ({ volume, address }, at) => {
      const state = judge(findings[at] as Finding, encoded);
      const fragment = encoded[address.fragment - 1] as SealedBlock;
      const isBad = state !== 'right' && state !== 'unreachable';
      const isWritten = isBad && (await put(context, volume, fragment, { signal, replace: state !== 'missing' }));
      if (!isWritten && state === 'wrong') read.registry.volume(volume)?.reportDamage?.(address, { isWrong: true });
      if (isWritten && state === 'wrong') read.coding.counts.wrongFragments += 1;
      return { volume, state, isWritten, bytes: isWritten ? fragment.payloadBytes : 0 };
    }),
  );
  const volumesWith = (test: (outcome: (typeof outcomes)[number]) => boolean) =>
    outcomes.filter(test).map(({ volume }) => volume);
  return {
    written: volumesWith(({ isWritten }) => isWritten),
    unrepaired: volumesWith(({ state, isWritten }) => state !== 'right' && !isWritten),
    unchecked: volumesWith(({ state }) => state === 'unreachable'),
    wrong: volumesWith(({ state }) => state === 'wrong'),
    bytes: outcomes.reduce((sum, { bytes }) => sum + bytes, 0),
    readBytes: totalBytes(search.fragments.map(({ payload }) => payload)),
  };
}

function judge(finding: Finding, encoded: readonly SealedBlock[]) {
  if (typeof finding === 'string') return finding;
  return isRight(finding, encoded) ? 'right' : 'wrong';
}

async function keepAndRead(
  { registry, clock }: ReadContext,
  search: BlockSearch,
  place: StoredAt,
  options: CallOptions,
): Promise<Finding> {
  const volume = registry.volume(place.volume);
  if (volume === undefined || registry.isOffline(place.volume)) return 'unreachable';
  try {
    const keep = ({ signal }: CallOptions) => volume.stat(place.address, { signal, keep: true });
    if ((await withVolumeTimeout(clock, options, keep)) === undefined) return 'missing';
  } catch (error) {
    throwIfAborted(options.signal);
    throwIfBug(error);
    return findingOf(error);
  }
  const { fragment, error } = await search.read(place);
  return fragment ?? findingOf(error);
}

function findingOf(error: unknown): Finding {
  if (isCopysetError(error, 'block.damaged')) return 'damaged';
  return isCopysetError(error, 'block.missing') ? 'missing' : 'unreachable';
}

/** Returns whether the volume has stored the fragment. A failure is reported to the volume's monitor. */
async function put(
  { read, spaceGuard }: WritingContext,
  id: VolumeId,
  fragment: SealedBlock,
  options: PutOptions,
): Promise<boolean> {
  const volume = read.registry.volume(id);
  if (volume === undefined) return false;
  try {
    await withVolumeTimeout(read.clock, options, ({ signal }) =>
      spaceGuard.put(volume, fragment, { ...options, signal }),
    );
    return true;
  } catch (error) {
    throwIfAborted(options.signal);
    read.onFailure(id, toCopysetError(error));
    return false;
  }
}

/**
 * Returns all k+m fragments by index, computed from bytes that hash to the block's name. It reads only k fragments if
 * those are right, writes nothing, and reports the bad ones that it meets. Rejects with `block.unavailable`. Dispose
 * of the result to give its memory back.
 */
export async function rebuildFragments(
  { layouts, read }: CheckContext,
  block: CodedBlock,
  { signal }: CallOptions = {},
): Promise<SealedBlock[] & Disposable> {
  using stack = new DisposableStack();
  const search = stack.use(new BlockSearch(read, await layouts.current(block.classId, { signal }), block, { signal }));
  const encoded = await encodeBlock(block, await search.recover(), { signal });
  for (const { volume, address, fragment, error } of search.answers) {
    if (error?.code === 'block.damaged') read.onBadCopy(volume, address, error);
    if (fragment === undefined || isRight(fragment, encoded)) continue;
    read.registry.volume(volume)?.reportDamage?.(address, { isWrong: true });
    const message = `fragment ${fragment.index} of block ${block.name} on volume ${volume} does not match the block`;
    read.onBadCopy(volume, address, new CopysetError('block.damaged', message));
  }
  const memory = stack.move();
  return Object.assign(encoded, { [Symbol.dispose]: () => memory.dispose() });
}
