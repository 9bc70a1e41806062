/**
 * The contract of the storage that holds the files of a repository. It stores whole files and has no locks.
 *
 * Guarantees
 * - A name has the form `folder/name` or `folder/subfolder/name`. Its parts consist of lower-case letters, digits, dots
 *   and hyphens.
 * - `put` resolves when the file is durable. After any failure or crash, the file is as it was before or complete.
 * - `list` includes every file whose `put` resolved before the call, and none whose `delete` did. It has no order.
 * - `get` and `list` change nothing, so they work with permission to read only.
 * - Every failure is a `CopysetError` whose message names the repository. A full repository rejects with `disk.full`. A
 *   repository that cannot be reached rejects; it never looks empty.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';

/** The bytes from `from` up to, but not including, `to`. */
export type FileRange = { readonly from: number; readonly to: number };

/** With `memory`, the result may be a buffer from its `take`, which the caller gives back. */
export type GetOptions = CallOptions & { readonly memory?: Pick<BlockMemory, 'take'> | undefined };

export type ListedFile = { readonly name: string; readonly bytes: number };

export type RepositoryFiles = {
  /** The URL for messages. It contains no secrets. */
  readonly url: string;
  /** The URL for commands, if that needs options for access which `url` leaves out. */
  readonly fullUrl?: string;
  /** Where the files are, if they are objects at an S3 endpoint. */
  readonly objectOf?: (name: string) => { readonly bucket: string; readonly key: string };
  /** A file has at most about 160 MiB. The pieces must not change until the call settles. */
  put(name: string, pieces: readonly Uint8Array[], options: CallOptions): Promise<void>;
  /** Resolves with bytes that the caller owns, or undefined if the file is missing. A range is clipped to its end. */
  get(name: string, range: FileRange | undefined, options: GetOptions): Promise<Uint8Array | undefined>;
  /**
   * Yields the files in the folder and its subfolders, with names that are relative to the folder. A folder that does
   * not exist is empty.
   */
  list(folder: string, options: CallOptions): AsyncIterable<ListedFile>;
  /** Deleting a missing file is not an error. */
  delete(name: string, options: CallOptions): Promise<void>;
  close(): Promise<void>;
};
