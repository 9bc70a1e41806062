/**
 * Keeps the volumes on a node's own disks open while its store restarts, because reading a large index takes minutes.
 * Each run of the store borrows a volume, and gets what a new opening would give it:
 *
 * - The volume is checked, and the catalog is asked whether it may be taken.
 * - The previous run can no longer call it, and that run's delete tokens are void.
 * - The damage that the driver has found is reported again.
 *
 * Lost segments are noticed as in any open volume: by the calls that rely on them, and by the driver's regular watch.
 */
import { realpath } from 'node:fs/promises';
import { type Clock, settlesWithin, withWallClock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { mountOf, readMounts } from '../../../base/os/mounts.ts';
import { systemRandom } from '../../../base/random.ts';
import { hourMs } from '../../../base/units.ts';
import { addressKey, type BlockAddress } from '../../../contracts/storage/block-address.ts';
import { newId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { hasCopies } from '../../volume/has-copies.ts';
import type { Volume } from '../../volume/volume.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';

/** The options of a driver that belong to one run of the store. */
export type Borrower = {
  readonly clock: Clock;
  readonly admit: () => Promise<void>;
  readonly onOpening?: ((records: number) => void) | undefined;
  readonly onDamage: (address: BlockAddress) => void;
  readonly onProblem: (error: CopysetError) => void;
};

type Open = (borrower: Borrower) => Promise<Volume>;

/** Any other file system may be shared, and another node then needs the volume's lock to take over. */
const localFileSystems: readonly string[] = ['ext3', 'ext4', 'xfs', 'btrfs', 'zfs', 'f2fs', 'overlay', 'tmpfs'];
/** A volume that no run borrows for this long may have been removed from the site. */
const maxIdleMs = hourMs;
const closeTimeoutMs = 10_000;
const maxFindings = 65_536;

export class KeptVolumes {
  readonly #volumes = new Map<VolumeId, KeptVolume>();

  /** Calls `open` unless the volume is still open or being opened. Closing the result only ends the loan. */
  async borrow(id: VolumeId, path: string, borrower: Borrower, open: Open): Promise<Volume> {
    // The driver says what is wrong with a path that cannot be resolved.
    const mount = mountOf(await realpath(path).catch(() => path), await readMounts());
    while (this.#volumes.has(id)) {
      const again = await this.#volumes.get(id)?.lendAgain(borrower);
      if (again !== undefined) return again;
    }
    if (!localFileSystems.includes(mount?.type ?? '')) return open(borrower);
    const kept = new KeptVolume(borrower, open, () => this.#volumes.delete(id));
    this.#volumes.set(id, kept);
    return kept.lend(borrower);
  }

  /** Stops keeping the volume. It closes now, or when its loan ends. Never rejects, and does not wait for long. */
  async drop(id: VolumeId): Promise<void> {
    await this.#volumes.get(id)?.drop();
  }

  async dropAll(): Promise<void> {
    await Promise.all(this.#volumes.values().map((kept) => kept.drop()));
  }
}

class KeptVolume {
  readonly #opening: Promise<Volume>;
  readonly #onClosed: () => void;
  readonly #damaged = new BoundedMap<string, BlockAddress>(maxFindings);
  #borrower: Borrower;
  #isLent = true;
  #isDropped = false;
  #cancelExpiry: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(first: Borrower, open: Open, onClosed: () => void) {
    this.#borrower = first;
    this.#onClosed = onClosed;
    this.#opening = open({
      clock: withWallClock(first.clock, () => this.#borrower.clock.wallMs()),
      admit: () => this.#borrower.admit(),
      onOpening: (records) => this.#reportProgress(records),
      onProblem: (error) => this.#borrower.onProblem(error),
      onDamage: (address) => {
        this.#damaged.set(addressKey(address), address);
        if (this.#isLent) this.#borrower.onDamage(address);
      },
    });
  }

  /** Returns undefined if the volume had to be closed. */
  async lendAgain(borrower: Borrower): Promise<Volume | undefined> {
    await borrower.admit();
    if (!this.#isDropped) {
      this.#cancelExpiry?.();
      this.#borrower = borrower;
      this.#isLent = true;
      try {
        await (await this.#opening).check();
        for (const address of this.#damaged.values()) borrower.onDamage(address);
        return await this.lend(borrower);
      } catch (error) {
        throwIfBug(error); // A new opening finds out what is at the path now.
      }
    }
    await this.#close().catch(throwIfBug);
    return undefined;
  }

  async lend(borrower: Borrower): Promise<Volume> {
    const volume = await this.#opening.catch(async (error: unknown) => {
      await this.#close();
      throw error;
    });
    const isCurrent = () => this.#isLent && this.#borrower === borrower;
    return loanOf(volume, {
      isCurrent,
      onReplaced: (address) => {
        if (this.#damaged.size > 0) this.#damaged.delete(addressKey(address));
      },
      end: async () => (isCurrent() ? this.#endLoan() : undefined),
    });
  }

  async drop(): Promise<void> {
    this.#isDropped = true;
    if (this.#isLent) return;
    const { clock, onProblem } = this.#borrower;
    const closing = this.#close().catch((error: unknown) => onProblem(toCopysetError(error)));
    await settlesWithin(closing, closeTimeoutMs, { clock });
  }

  /** A run that has ended throws in order to end the opening, but the next run needs its result. */
  #reportProgress(records: number): void {
    try {
      this.#borrower.onOpening?.(records);
    } catch (error) {
      if (this.#isDropped) throw error;
      throwIfBug(error);
    }
  }

  async #endLoan(): Promise<void> {
    this.#isLent = false;
    if (this.#isDropped) await this.#close();
    else this.#cancelExpiry = this.#borrower.clock.timer(maxIdleMs, () => void this.drop());
  }

  #close(): Promise<void> {
    this.#isDropped = true;
    this.#cancelExpiry?.();
    // If the opening has failed, its borrower gets the error.
    this.#closing ??= this.#opening
      .then(
        (volume) => volume.close(),
        () => undefined,
      )
      .finally(this.#onClosed);
    return this.#closing;
  }
}

type Loan = {
  readonly isCurrent: () => boolean;
  readonly onReplaced: (address: BlockAddress) => void;
  readonly end: () => Promise<void>;
};

function loanOf(volume: Volume, { isCurrent, onReplaced, end }: Loan): Volume {
  const opening = newId<string>(systemRandom);
  let realOpening = '';
  const lent = () => {
    if (isCurrent()) return volume;
    throw new CopysetError('closed', `volume ${volume.id} is closed`);
  };
  return wrapVolume(volume, {
    markFile: volume.markFile && {
      read: async (options) => lent().markFile?.read(options),
      write: async (bytes, options) => lent().markFile?.write(bytes, options),
    },
    locate: volume.locate && (async (address, range, options) => lent().locate?.(address, range, options)),
    reportDamage: volume.reportDamage && ((...report) => (isCurrent() ? volume.reportDamage?.(...report) : undefined)),
    put: async (block, options) => {
      const result = await lent().put(block, options);
      if (result === 'stored') onReplaced(block.address);
      return result;
    },
    deleteToken: async (options) => {
      const token = await lent().deleteToken(options);
      realOpening = token.opening;
      return { ...token, opening };
    },
    delete: async (address, { token, signal }) => {
      const realToken = token.opening === opening ? { ...token, opening: realOpening } : token;
      const isDeleted = await lent().delete(address, { token: realToken, signal });
      if (isDeleted) onReplaced(address);
      return isDeleted;
    },
    read: async (address, range, options) => lent().read(address, range, options),
    stat: async (address, options) => lent().stat(address, options),
    hasCopies: async (addresses, options) => hasCopies(lent(), addresses, options),
    list: async (query, options) => lent().list(query, options),
    usage: async (options) => lent().usage(options),
    check: async (options) => lent().check(options),
    close: end,
  });
}
