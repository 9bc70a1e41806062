/**
 * Takes the bytes of duplicates, so that they cost the same write and sync as new blocks. The file has no name, and
 * nobody reads it. So it needs no recovery or compaction, and its errors do not matter. See docs/design/reads.md.
 */
import { alignUp, totalBytes } from '../../../base/bytes.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { GroupWriter } from './group-writer.ts';

const path = 'decoy';
/** The file grows like a segment, because overwriting would be faster. It is emptied at this size. */
const maxBytes = 32 * 2 ** 20;
/** With less space than this, the file keeps no space that blocks may need. */
const lowSpaceBytes = 2 ** 30;

/** Calls must not overlap each other, and `write` must not overlap another use of the writer. */
export class DecoyFile {
  readonly #disk: Disk;
  readonly #writer: GroupWriter;
  #file: DiskFile | undefined;
  #end = 0;

  constructor(disk: Disk, writer: GroupWriter) {
    this.#disk = disk;
    this.#writer = writer;
  }

  async write(pieces: readonly Uint8Array[]): Promise<void> {
    const position = this.#end;
    this.#end = alignUp(position + totalBytes(pieces), this.#writer.alignBytes);
    try {
      await this.#writer.write(this.#file ?? (await this.#create()), pieces, position);
    } catch (error) {
      throwIfBug(error);
    }
  }

  /** The position at which the next write begins. */
  get end(): number {
    return this.#end;
  }

  async sync(): Promise<void> {
    await this.#file?.sync().catch(throwIfBug);
  }

  /** Frees the file's space if it is large, or if little space is left for puts. */
  async trim(availableBytes: number): Promise<void> {
    if (this.#end < (availableBytes < lowSpaceBytes ? 1 : maxBytes)) return;
    this.#end = 0;
    await this.#file?.truncate(0).catch(throwIfBug);
  }

  async close(): Promise<void> {
    await this.#file?.close().catch(throwIfBug);
    this.#file = undefined;
  }

  async #create(): Promise<DiskFile> {
    this.#file = await this.#disk.open(path, 'create', { direct: this.#writer.direct });
    await this.#disk.remove(path);
    return this.#file;
  }
}
