/**
 * Counts the errors of the disks that this process has open: I/O errors, and copies that turn out to be corrupt. Only
 * what the disk's own node has seen counts, so that neither the network nor another node's memory is blamed on a disk.
 */

import type { Clock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import { addressKey, type BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ErrorCounts, ErrorHistory } from '../replica/core/error-history.ts';
import type { VolumeRegistry } from '../replica/volume-registry.ts';
import { isDiskError } from '../volume/failures.ts';
import { readBlockChunks } from '../volume/read-block.ts';
import type { Volume } from '../volume/volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';

/** The number of replaced copies that are verified at the same time, on all disks together. Others are not counted. */
const maxVerifying = 8;

export class DiskErrors {
  /** Volumes are opened before the registry exists. Errors are ignored until it is set. */
  registry: VolumeRegistry | undefined;
  readonly #clock: Clock;
  readonly #minGapMs: number;
  readonly #histories = new Map<VolumeId, { readonly addedAtMs: number; readonly history: ErrorHistory }>();
  #verifying = 0;

  /** `clock` must be the clock of the volumes. Two incidents begin at least `minGapMs` apart. */
  constructor(clock: Clock, minGapMs: number) {
    this.#clock = clock;
    this.#minGapMs = minGapMs;
  }

  countOf(id: VolumeId): ErrorCounts {
    return this.#historyOf(id)?.count(this.#clock.wallMs()) ?? { errors: 0, incidents: 0 };
  }

  /** Wraps a volume so that its errors are counted. A volume in a storage engine is returned as it is. */
  watch(volume: Volume): Volume {
    if (volume.isInEngine === true) return volume;
    const count = (address: BlockAddress) => void this.#countIf(volume, address, async () => true);
    return wrapVolume(volume, {
      reportDamage: (address, finding) => {
        volume.reportDamage?.(address, finding);
        if (finding?.isFromPeer !== true && finding?.isWrong !== true) count(address);
      },
      put: (block, options) => {
        if (options?.replace === true) void this.#verifyReplaced(volume, block.address);
        return volume.put(block, options).catch((error: unknown) => {
          if (isDiskError(error)) this.#countFailedWrite(volume.id, block.address);
          throw error;
        });
      },
      read: (address, range, options) =>
        volume.read(address, range, options).catch((error: unknown) => {
          if (isDiskError(error)) count(address);
          throw error;
        }),
    });
  }

  /** When another node finds a corrupt copy, its repair is the first sign of that here. */
  async #verifyReplaced(volume: Volume, address: BlockAddress): Promise<void> {
    if (this.#verifying >= maxVerifying) return;
    this.#verifying += 1;
    // The read must not report the damage, because by then the report may apply to the replacement.
    const source = { id: volume.id, read: volume.read.bind(volume) };
    try {
      await this.#countIf(volume, address, () =>
        readBlockChunks(source, address)
          .then(give)
          .then(() => false, isDiskError),
      );
    } finally {
      this.#verifying -= 1;
    }
  }

  /** Counts a copy if it is damaged. Everything is looked up at once, because the copy is about to be replaced. */
  async #countIf(volume: Volume, address: BlockAddress, check: () => Promise<boolean>): Promise<void> {
    const [history, error] = [this.#historyOf(volume.id), this.#errorNow(volume.id, address)];
    if (history === undefined || history.has(error.block)) return;
    const [stat, isDamaged] = await Promise.all([volume.stat(address).catch(throwIfBug), check()]);
    // A later time belongs to the replacement, or comes from a clock that was wrong before a restart.
    const writtenAtMs = stat !== undefined && stat.writtenAtMs < error.atMs ? stat.writtenAtMs : undefined;
    if (isDamaged) history.record({ ...error, writtenAtMs });
  }

  #countFailedWrite(id: VolumeId, address: BlockAddress): void {
    const error = this.#errorNow(id, address);
    this.#historyOf(id)?.record({ ...error, writtenAtMs: error.atMs });
  }

  #errorNow(id: VolumeId, address: BlockAddress) {
    const scrubbedAtMs = this.registry?.get(id)?.entry.scrubbedAtMs ?? 0;
    return { block: addressKey(address), atMs: Math.floor(this.#clock.wallMs()), scrubbedAtMs };
  }

  /** A volume that was added again starts with a new history. */
  #historyOf(id: VolumeId): ErrorHistory | undefined {
    const addedAtMs = this.registry?.get(id)?.entry.addedAtMs;
    if (addedAtMs === undefined) return undefined;
    if (this.#histories.get(id)?.addedAtMs !== addedAtMs)
      this.#histories.set(id, { addedAtMs, history: new ErrorHistory(this.#minGapMs) });
    return this.#histories.get(id)?.history;
  }
}
