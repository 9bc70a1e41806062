/** How journals are read: with a timeout for each disk call, at a limited rate, and in large pieces. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { ReadableDisk, ReadableFile } from './files.ts';

type TimeoutRunner = <T>(options: CallOptions | undefined, work: (options: CallOptions) => Promise<T>) => Promise<T>;

/**
 * Returns a view of `disk` with a timeout of `ms` per call. It only supports reading, because a call continues after
 * its timeout. A file with a hung call is closed when that call ends, without blocking the caller.
 */
export function diskWithTimeouts(disk: ReadableDisk, clock: Clock, ms: number): ReadableDisk {
  const within: TimeoutRunner = async (options, work) => {
    using limit = deadline(clock, ms, `reading ${disk.root}`, options);
    return await work(limit);
  };
  return {
    root: disk.root,
    open: async (path, mode, options) => {
      const file = await within(options, (inner) => disk.open(path, mode, inner));
      return fileWithTimeouts(file, within);
    },
    stat: (path, options) => within(options, (inner) => disk.stat(path, inner)),
    list: (path, options) => within(options, (inner) => disk.list(path, inner)),
  };
}

function fileWithTimeouts(file: ReadableFile, within: TimeoutRunner): ReadableFile {
  return {
    read: (into, position, options) => within(options, (inner) => file.read(into, position, inner)),
    size: (options) => within(options, (inner) => file.size(inner)),
    close: async () => {
      const closing = file.close();
      try {
        await within(undefined, ({ signal }) => raceAbort(closing, signal));
      } catch (error) {
        if (!isCopysetError(error, 'timeout')) throw error;
        closing.catch(() => undefined); // The file was only read, so a failed close loses nothing.
      }
    },
  };
}

export type ReadRate = {
  readonly clock: Clock;
  /** Maximum total rate. */
  readonly bytesPerSecond: number;
  /** Called after each read. */
  readonly onRead?: ((bytes: number) => void) | undefined;
};

/** Returns `disk` with a pause after each read. */
export function rateLimitedDisk(disk: ReadableDisk, pace: ReadRate): ReadableDisk {
  return {
    root: disk.root,
    open: async (path, mode, options) => rateLimitedFile(await disk.open(path, mode, options), pace),
    stat: (path, options) => disk.stat(path, options),
    list: (path, options) => disk.list(path, options),
  };
}

function rateLimitedFile(file: ReadableFile, { clock, bytesPerSecond, onRead }: ReadRate): ReadableFile {
  return {
    read: async (into, position, options: CallOptions = {}) => {
      const bytes = await file.read(into, position, options);
      onRead?.(bytes);
      await clock.sleep((bytes / bytesPerSecond) * 1000, options);
      return bytes;
    },
    size: (options) => file.size(options),
    close: () => file.close(),
  };
}

const windowBytes = 1024 * 1024;

/** Buffers sequential reads of a file: callers read small pieces, the disk gets large reads. */
export class ByteWindow {
  readonly fileBytes: number;
  readonly #file: ReadableFile;
  readonly #options: CallOptions;
  #start = 0;
  #bytes: Uint8Array = new Uint8Array(0);

  constructor(file: ReadableFile, fileBytes: number, options: CallOptions = {}) {
    this.#file = file;
    this.fileBytes = fileBytes;
    this.#options = options;
  }

  /**
   * Returns `bytes` bytes from `position`, or fewer at the end of the file. The result stays valid after later calls.
   */
  async at(position: number, bytes: number): Promise<Uint8Array> {
    const end = Math.min(position + bytes, this.fileBytes);
    if (position >= end) return new Uint8Array(0);
    if (position < this.#start || end > this.#start + this.#bytes.byteLength) await this.#fill(position, end);
    return this.#bytes.subarray(position - this.#start, end - this.#start);
  }

  async #fill(position: number, end: number): Promise<void> {
    const into = new Uint8Array(Math.min(Math.max(end - position, windowBytes), this.fileBytes - position));
    const filled = await this.#file.read(into, position, this.#options);
    this.#bytes = into.subarray(0, filled);
    this.#start = position;
  }
}
