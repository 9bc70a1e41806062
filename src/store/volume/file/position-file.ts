/** Keeps the few facts about a volume that must survive the loss of a segment or a sidecar. */
import { isCopysetError } from '../../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { decodeLine, encodeLine } from '../identity.ts';
import { type Frame, readRecord, recordBytes, sequenceAt } from '../segment/format.ts';
import type { VolumeGuard } from './guard.ts';
import { positionPath } from './paths.ts';

type SavedPosition = {
  /**
   * The position of a volume is the highest sequence number in its segments. A compaction that removes the newest frame
   * saves it here first. Otherwise the volume would look as if it had been restored from an old copy.
   */
  readonly sequence: number;
  readonly segment: number;
  /** How much of `segment` was synced, so that a damaged frame there does not pass for a torn one. */
  readonly syncedBytes: number;
  /** The sequence numbers of the last copies that were replaced. One is live again if its replacement is lost. */
  readonly replaced: readonly number[];
};

const positionKind = { format: 'copyset-position', version: 1 };
const noPosition: SavedPosition = { sequence: 0, segment: 0, syncedBytes: 0, replaced: [] };
const maxReplaced = 4096;

export class PositionFile {
  readonly #disk: Disk;
  readonly #guard: VolumeGuard;
  readonly #replaced: number[];
  readonly #replacedAtStart: ReadonlySet<number>;
  #saved: SavedPosition;
  #lastSave: Promise<unknown> = Promise.resolve();

  private constructor(disk: Disk, guard: VolumeGuard, saved: SavedPosition) {
    this.#disk = disk;
    this.#guard = guard;
    this.#saved = saved;
    this.#replaced = [...saved.replaced];
    this.#replacedAtStart = new Set(saved.replaced);
  }

  static async open(disk: Disk, guard: VolumeGuard): Promise<PositionFile> {
    return new PositionFile(disk, guard, await readPosition(disk));
  }

  get saved(): SavedPosition {
    return this.#saved;
  }

  /** The next `save` makes this durable. */
  noteReplaced({ sequence }: Frame): void {
    if (this.#replaced.push(sequence) > maxReplaced) this.#replaced.shift();
  }

  /** Yields the frames among these records that were replaced before the volume was opened. */
  *replacedIn(records: Buffer): Iterable<Frame> {
    if (this.#replacedAtStart.size === 0) return;
    for (let at = 0; at < records.byteLength; at += recordBytes)
      if (this.#replacedAtStart.has(sequenceAt(records, at))) yield readRecord(records, at);
  }

  /** Replaces the file atomically and durably, unless nothing has changed. */
  save(change: Partial<Omit<SavedPosition, 'replaced'>>): Promise<void> {
    const saving = this.#lastSave.then(async () => {
      const position = { ...this.#saved, ...change, replaced: [...this.#replaced] };
      if (JSON.stringify(position) === JSON.stringify(this.#saved)) return;
      if (this.#guard.retired !== undefined) throw this.#guard.retired;
      await this.#guard.check(this.#disk);
      await replaceFile(this.#disk, positionPath, encodeLine(positionKind, position));
      this.#saved = position;
    });
    this.#lastSave = Promise.allSettled([saving]);
    return saving;
  }
}

/** A damaged file counts as missing, so that it does not prevent the start. */
async function readPosition(disk: Disk): Promise<SavedPosition> {
  const bytes = await readWholeFile(disk, positionPath);
  if (bytes === undefined) return noPosition;
  try {
    return { ...noPosition, ...decodeLine(bytes, positionKind, `${disk.root}: the position of the volume`) };
  } catch (error) {
    if (isCopysetError(error, 'format.damaged')) return noPosition;
    throw error;
  }
}
