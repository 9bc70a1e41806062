/**
 * A driver answers `present` without reading its copy, which may have undetected damage. This wrapper
 * compares that copy with the block, and replaces it if it is damaged. Meanwhile a disk writes as much as for a new
 * block, so that the time does not tell whether another tenant has these bytes. See docs/design/reads.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { equalsPieces } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import { findDamage, type SealedBlock, toStoredForm, wrongBytes } from './stored-form.ts';
import type { Volume } from './volume.ts';
import { wrapVolume } from './wrap-volume.ts';

/** How much is read at a time. Each volume has its own limit, so that one that hangs delays no other. */
const maxReadingBytes = { disk: 16 * 2 ** 20, engine: 64 * 2 ** 20 };
/** This limits the number of small reads, so that they cannot fill the driver's queue. */
const minChargedBytes = 256 * 1024;

export function comparingDuplicates(volume: Volume): Volume {
  const capacity = maxReadingBytes[volume.isInEngine === true ? 'engine' : 'disk'];
  const limits = { capacity, capacityOfTeam: capacity, maxWaitersOfTeam: 4096 };
  const reading = new TeamSemaphore('writes of blocks that are already stored', limits);
  return wrapVolume(volume, {
    put: async (block, options) => {
      if ((await volume.put(block, options)) === 'stored') return 'stored';
      const call = { signal: options?.signal };
      const bytes = Math.max(minChargedBytes, block.payloadBytes);
      const [isEqual] = await allDone([
        reading.use(bytes, () => hasEqualCopy(volume, block, call), call),
        volume.isInEngine === true ? Promise.resolve() : volume.put(block, { ...call, isDecoy: true }),
      ]);
      if (isEqual) return 'present';
      return await volume.put(block, { ...call, replace: true });
    },
  });
}

async function hasEqualCopy(volume: Volume, block: SealedBlock, call: CallOptions): Promise<boolean> {
  const { address } = block;
  const stored = await volume.read(address, undefined, call).catch((error: unknown) => {
    if (isCopysetError(error, 'block.damaged', 'block.missing', 'disk.io')) return undefined;
    throw error;
  });
  if (stored === undefined) return false;
  using _ = giveAtEnd([stored]);
  if (equalsPieces(stored, toStoredForm(block, volume.id))) return true;
  const damage = findDamage(stored, { address, volumeId: volume.id });
  // The new bytes may be the wrong ones, and must not replace the good copies of an older object.
  if (damage === undefined)
    throw new CopysetError('request.digest_mismatch', `block ${address.name} differs from its intact stored copy`);
  volume.reportDamage?.(address, { isWrong: damage === wrongBytes });
  return false;
}
