/**
 * A volume whose owner can change. If a call fails because the owner has stopped or has given up the volume, it is
 * repeated on the next owner. That is safe for every call: a repeated put passes the new owner's delete gate like any
 * other, and the new owner refuses a delete with the old owner's token.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { hasCopies } from '../volume/has-copies.ts';
import type { Volume } from '../volume/volume.ts';

export type RoamingOptions = {
  readonly id: VolumeId;
  /** The volume on its current owner; undefined if there is none. */
  readonly current: () => Volume | undefined;
  /** Whether a new owner can be expected soon. */
  readonly isWorthWaiting: () => boolean;
  readonly clock: Clock;
  readonly leaseMs: number;
};

/** The old owner's lease must end, then the volume's own lease, and then the volume must be opened. */
const maxWaitLeases = 3;
const pollsPerLease = 40;

export function roamingVolume({ id, current, isWorthWaiting, clock, leaseMs }: RoamingOptions): Volume {
  let lastBlocks = 0;
  const now = (): Volume => {
    const volume = current();
    if (volume === undefined) throw new CopysetError('volume.gone', `no node has volume ${id} open`);
    return volume;
  };
  const onOwner = async <T>({ signal }: CallOptions, call: (volume: Volume) => Promise<T>): Promise<T> => {
    const untilMs = clock.monotonicMs() + maxWaitLeases * leaseMs;
    for (;;) {
      try {
        return await call(now());
      } catch (error) {
        const isMoving = isCopysetError(error, 'volume.gone', 'volume.locked', 'node.unreachable', 'closed');
        if (!isMoving || !isWorthWaiting() || clock.monotonicMs() >= untilMs) throw error;
      }
      await clock.sleep(leaseMs / pollsPerLease, { signal });
    }
  };
  return {
    id,
    isInEngine: true,
    get blocks() {
      lastBlocks = current()?.blocks ?? lastBlocks;
      return lastBlocks;
    },
    put: (block, options = {}) => onOwner(options, (volume) => volume.put(block, options)),
    read: (address, range, options = {}) => onOwner(options, (volume) => volume.read(address, range, options)),
    reportDamage: (address, finding) => current()?.reportDamage?.(address, finding),
    stat: (address, options = {}) => onOwner(options, (volume) => volume.stat(address, options)),
    hasCopies: (addresses, options) => onOwner(options, (volume) => hasCopies(volume, addresses, options)),
    deleteToken: (options = {}) => onOwner(options, (volume) => volume.deleteToken(options)),
    delete: (address, options) => onOwner(options, (volume) => volume.delete(address, options)),
    list: (query, options = {}) => onOwner(options, (volume) => volume.list(query, options)),
    // These two report the present state, so they do not wait.
    usage: async (options) => now().usage(options),
    check: async (options) => now().check(options),
    close: async () => undefined,
  };
}
