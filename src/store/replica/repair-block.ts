/**
 * Restores M good copies of a block, for the repair queue, moves, scrubs and drains. Only verified data is copied. An
 * existing copy normally counts as good only after verification. A move only adds missing copies, so it trusts every
 * copy that is not known to be damaged. Every copy that counts is fenced as a put would fence it, so that no delete
 * that was decided earlier can remove it afterwards.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { isCopysetError, toCopysetError } from '../../base/errors.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { repairMemory } from '../../contracts/storage/memory-needs.ts';
import { type ClassLayout, copysetOf, holdersOf } from '../layout/layout.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import { sealNamed } from '../volume/stored-form.ts';
import type { ReadContext } from './cached-copies.ts';
import { checkCodedBlock } from './coded/check-block.ts';
import type { Layouts } from './layouts.ts';
import { readOrSalvage } from './salvage.ts';
import type { SpaceGuard } from './space-guard.ts';
import { type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

export type RepairContext = {
  readonly layouts: Layouts;
  readonly registry: VolumeRegistry;
  readonly read: ReadContext;
  readonly spaceGuard: SpaceGuard;
};

/** The number of blocks that are repaired at the same time for each disk, and the memory that all disks share. */
export const repairBounds = { atOnce: 8, maxBytes: repairMemory.minQueueBytes };

export type RepairOptions = CallOptions & {
  /** Read and verify existing copies. Otherwise a copy counts if the volume has it. */
  readonly verify: boolean;
  /** Volumes that get no whole copy now, because they have no space. */
  readonly without?: readonly VolumeId[];
};

export type RepairResult = {
  readonly written: readonly VolumeId[];
  /** Members of the copyset that still have no good copy, and slots without a volume. */
  readonly unrepaired: readonly VolumeId[];
  /** Those of `unrepaired` that did not answer. They may or may not have a good copy. */
  readonly unchecked: readonly VolumeId[];
  readonly bytes: number;
};

type CopyCheck = {
  readonly id: VolumeId;
  readonly state: 'good' | 'damaged' | 'missing' | 'unreachable';
  /** The content of a copy that was verified against the block's name. */
  readonly bytes?: Uint8Array;
  /** The volume answers, but the read of this copy has timed out. It is replaced if another copy is good. */
  readonly hangs?: boolean;
};

/**
 * Whether the error means that no good copy is readable now. The block then stays in the repair queue, and the repair
 * continues with other blocks.
 */
export function cannotRepairNow(error: unknown): boolean {
  return isCopysetError(error, 'block.unavailable', 'timeout', 'format.unknown_version', 'node.unreachable');
}

/**
 * Rewrites the missing and damaged copies of a block. If there is no good copy to read, it rejects with an error for
 * which `cannotRepairNow` is true. A coded block always gets the full check.
 */
export async function repairBlock(
  context: RepairContext,
  address: BlockAddress,
  options: RepairOptions,
): Promise<RepairResult> {
  if (isCodedClass(address.classId)) return checkCodedBlock(context, address, options);
  const layout = await context.layouts.current(address.classId, options);
  const answers = await Promise.all(
    copysetOf(layout, address.name).map((id) => checkCopy(context, address, { ...options, id })),
  );
  const copies = answers.flatMap(({ bytes }) => bytes ?? []);
  using _ = giveAtEnd(copies);
  const hasSource = copies.length > 0;
  const checks = answers.map((each): CopyCheck => (each.hangs && hasSource ? { ...each, state: 'damaged' } : each));
  const bad = checks.filter(({ state }) => state === 'damaged' || state === 'missing');
  const unreachable = checks.filter(({ state }) => state === 'unreachable').map(({ id }) => id);
  if (bad.length === 0) return { written: [], unrepaired: unreachable, unchecked: unreachable, bytes: 0 };
  const request = { signal: options.signal, byName: true, ...sourcesFor(context, layout, { address, bad }) };
  const damaged = bad.filter(({ state }) => state === 'damaged').map(({ id }) => id);
  if (!hasSource) copies.push(await readOrSalvage(context.read, address, request, damaged));
  const bytes = copies[0] as Uint8Array;
  const block = sealNamed(address.name, [bytes], address.classId);
  const outcomes = await allDone(
    bad.map(async ({ id, state }) => {
      const volume = context.registry.volume(id);
      if (volume === undefined || options.without?.includes(id)) return { id, done: false };
      const put = (call: CallOptions) =>
        context.spaceGuard.put(volume, block, { ...call, replace: state === 'damaged' });
      return withVolumeTimeout(context.read.clock, options, put).then(
        () => ({ id, done: true }),
        (error) => reportFailedWrite(context, id, error),
      );
    }),
  );
  const written = outcomes.filter(({ done }) => done).map(({ id }) => id);
  const failed = outcomes.filter(({ done }) => !done).map(({ id }) => id);
  return {
    written,
    unrepaired: [...unreachable, ...failed],
    unchecked: unreachable,
    bytes: bytes.byteLength * written.length,
  };
}

/** Handles a failed write: the copy stays in the repair queue, and the failure is reported. */
function reportFailedWrite(context: RepairContext, id: VolumeId, thrown: unknown): { id: VolumeId; done: false } {
  const error = toCopysetError(thrown);
  if (error.code === 'request.aborted') throw error;
  context.read.onFailure(id, error);
  return { id, done: false };
}

async function checkCopy(
  context: RepairContext,
  address: BlockAddress,
  options: RepairOptions & { readonly id: VolumeId },
): Promise<CopyCheck> {
  const { id, verify, signal } = options;
  const volume = context.registry.volume(id);
  if (volume === undefined || context.registry.isOffline(id)) return { id, state: 'unreachable' };
  let isFound = false;
  const ask = async (call: CallOptions): Promise<CopyCheck> => {
    // A volume that missed a write, or was outside the copyset, may have an old copy whose delete is on its way.
    const found = await volume.stat(address, { ...call, keep: true });
    if (found === undefined) return { id, state: 'missing' };
    isFound = true;
    return {
      id,
      state: 'good',
      ...((verify || found.isDamaged) && { bytes: await readWholeBlock(volume, address, call) }),
    };
  };
  try {
    return await withVolumeTimeout(context.read.clock, { signal }, ask);
  } catch (error) {
    if (isCopysetError(error, 'block.damaged')) return { id, state: 'damaged' };
    if (isCopysetError(error, 'block.missing')) return { id, state: 'missing' };
    if (isCopysetError(error, 'request.aborted')) throw error;
    return { id, state: 'unreachable', hangs: isFound && isCopysetError(error, 'timeout') };
  }
}

type SourceQuery = { readonly address: BlockAddress; readonly bad: readonly CopyCheck[] };

/** Returns the volumes that may have a good copy. Volumes outside the layout are included as a last resort. */
function sourcesFor(context: RepairContext, layout: ClassLayout, { address, bad }: SourceQuery) {
  const named = holdersOf(layout, address.name);
  const lastResort = context.registry.others(named);
  const holders = [...named, ...lastResort].filter((id) => !bad.some((copy) => copy.id === id));
  return { holders, lastResort };
}

/** A callback that runs after each block, to report progress and to throttle the job. */
export type OnUnit = (unit: {
  readonly bytes: number;
  readonly ok: boolean;
  /** The volume that the block was copied to, and how long that took. */
  readonly volume?: VolumeId;
  readonly tookMs?: number;
  /** The block, if it has no readable copy. */
  readonly unreadable?: Pick<BlockAddress, 'name' | 'classId'>;
}) => Promise<void>;
