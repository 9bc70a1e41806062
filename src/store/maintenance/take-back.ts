/**
 * Takes back volumes that were marked lost for being offline, as soon as they answer again. A volume is not taken back
 * if an operator retired or replaced it, or if its sync failed. The catalog records which volumes are expected to
 * return, so this also works after a restart.
 */
import { deadline } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { registerVolumes, volumesPerChange } from '../replica/change-volumes.ts';
import { type RegisteredVolume, volumeTimeoutMs } from '../replica/volume-registry.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { Storage } from '../startup/storage.ts';
import { refusesWrites } from '../volume/failures.ts';
import type { Volume } from '../volume/volume.ts';
import { isBack, retryMs } from './adopt.ts';
import type { Duties } from './duties.ts';
import { ReturnPauses } from './return-pauses.ts';
import { noteReturn, stateOnReturn } from './volume-monitor.ts';
import type { VolumePositions } from './volume-positions.ts';

export type TakeBackOptions = {
  readonly storage: Storage;
  readonly directory: StoreDirectory;
  readonly positions: Pick<VolumePositions, 'forget' | 'compare'>;
  readonly duties: Pick<Duties, 'mayOpen'>;
  readonly log: Log;
  /** Called after a volume has returned. The layout has then changed, and the volume must be compared. */
  readonly onReturn: () => void;
};

type Returned = { readonly registered: RegisteredVolume; readonly lost: VolumeEntry; readonly volume: Volume };

export class TakeBack {
  readonly #options: TakeBackOptions;
  readonly #retryAtMs = new Map<VolumeId, number>();
  /** Why volumes that are at their path again cannot be used. */
  readonly #failures = new Map<VolumeId, CopysetError>();
  readonly #pauses = new ReturnPauses();
  readonly #mustCompare = new Set<VolumeId>();

  constructor(options: TakeBackOptions) {
    this.#options = options;
  }

  /** Rejects while a volume is back but cannot be used, after it has taken back the others. */
  async round(signal: AbortSignal): Promise<void> {
    await this.#takeBackAll(signal);
    for (const [id, cause] of this.#failures) {
      const entry = this.#options.storage.registry.get(id)?.entry;
      if (entry !== undefined && stateOnReturn(entry) !== undefined && this.#options.duties.mayOpen(entry)) {
        const problem = `lost volume ${id} is back, but cannot be used: ${cause.message}`;
        throw new CopysetError(cause.code, `${problem}. Repair it, or remove it with \`copyset volume forget\``, {
          cause,
        });
      }
      this.#failures.delete(id);
    }
  }

  async #takeBackAll(signal: AbortSignal): Promise<void> {
    const { storage, directory, positions, duties, log, onReturn } = this.#options;
    const { clock } = storage.repair;
    const expected = storage.registry
      .all()
      .filter(({ entry }) => stateOnReturn(entry) !== undefined && duties.mayOpen(entry))
      .filter(
        ({ entry, checkError }) => !refusesWrites(checkError) || this.#pauses.allows(entry.id, clock.monotonicMs()),
      )
      .filter(({ entry }) => clock.monotonicMs() >= (this.#retryAtMs.get(entry.id) ?? 0));
    const attempts = expected.map(async (registered) => {
      const { id: volume, path } = registered.entry;
      let isPresent = false;
      this.#failures.delete(volume);
      try {
        isPresent = !directory.isOpening(volume) && (await isBack(directory, registered.entry));
        return isPresent ? await this.#open(registered, signal) : undefined;
      } catch (thrown) {
        const error = toCopysetError(thrown);
        this.#retryAtMs.set(volume, clock.monotonicMs() + retryMs);
        // `status` already shows a volume that is away, or that was lost because it refuses writes.
        if (isPresent && !refusesWrites(registered.checkError)) this.#failures.set(volume, error);
        else if (!signal.aborted) log.warn('Lost volume cannot be used yet.', { volume, path, error });
        return undefined;
      }
    });
    const returned = (await Promise.all(attempts)).filter((each) => each !== undefined);
    await this.#register(returned.slice(0, volumesPerChange), signal);
    if (this.#mustCompare.size === 0) return;
    for (const { classId } of storage.layouts.allCached()) await storage.layouts.refresh(classId, { signal });
    // A volume that has returned may have blocks that no other volume has.
    await positions.compare([...this.#mustCompare], { signal });
    this.#mustCompare.clear();
    onReturn();
  }

  /** Returns undefined while the volume is still being opened. */
  async #open(registered: RegisteredVolume, signal: AbortSignal): Promise<Returned | undefined> {
    const { storage, directory } = this.#options;
    const { clock } = storage.repair;
    const lost = registered.entry;
    const { id, path } = lost;
    const volume = await directory.open(lost, { signal });
    // The volume is still being opened, so a later round will take it back.
    if (volume === undefined && directory.isOpening(id)) return undefined;
    if (volume === undefined) throw new CopysetError('volume.gone', `${path} cannot be opened, and the log says why`);
    try {
      using limit = deadline(clock, volumeTimeoutMs, 'the check of a volume', { signal });
      await volume.check(limit);
    } catch (error) {
      if (registered.entry === lost) await directory.release(id);
      throw error;
    }
    return { registered, lost, volume };
  }

  /** The disks of a node return together, so they share one layout change. */
  async #register(returned: readonly Returned[], signal: AbortSignal): Promise<void> {
    const { storage, positions, log } = this.#options;
    const addedAtMs = Math.floor(storage.repair.clock.wallMs());
    const members = returned.flatMap(({ registered, lost, volume }) => {
      const state = stateOnReturn(lost);
      // An operator may have retired or replaced the volume in the meantime.
      if (registered.entry !== lost || state === undefined) return [];
      return {
        registered,
        volume,
        hasRefused: refusesWrites(registered.checkError),
        expected: lost,
        entry: { ...lost, state, reason: undefined, cause: undefined, addedAtMs },
      };
    });
    if (members.length === 0) return;
    for (const { entry } of members) await positions.forget(entry.id, { signal });
    // Note the volumes first, because the commit may take effect even if it reports a failure.
    for (const { entry } of members) this.#mustCompare.add(entry.id);
    try {
      await registerVolumes(storage.repair, members, { signal });
    } catch (error) {
      // The outcome could not be read from the catalog. Restore the old entries, so that a later round tries again.
      for (const { registered, entry, expected } of members)
        if (registered.entry === entry) registered.entry = expected;
      throw error;
    }
    for (const { registered, entry, hasRefused } of members) {
      if (hasRefused) this.#pauses.noteReturn(entry.id, storage.repair.clock.monotonicMs());
      noteReturn(registered);
      log.warn('Lost volume has returned and is used again.', { volume: entry.id, path: entry.path });
    }
  }
}
