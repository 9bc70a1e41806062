/** What a target needs from a local file system or from HDFS. Paths are relative to the target's directory. */
import type { Content } from '../../../clients/transfer/copy-version.ts';

/** A symbolic link is of the kind `other`, and is never followed. */
export type FileEntry = {
  readonly kind: 'file' | 'directory' | 'other';
  readonly bytes: number;
  readonly modifiedAtMs: number;
};

/** Every change is durable when its call resolves. */
export type Files = Disposable & {
  readonly root: string;
  /** Matches the names that a file or a directory cannot have. */
  readonly forbidden: RegExp;
  /** Creates the target's directory. A local one needs a parent, so that a missing mount is noticed. */
  makeRoot(): Promise<void>;
  stat(path: string): Promise<FileEntry | undefined>;
  list(path: string): Promise<readonly string[]>;
  /** Creates a directory and its missing parents. */
  makeDirectory(path: string): Promise<void>;
  /**
   * Creates a file. The copy of a version is verified, and gets the version's modification time. Only its owner can
   * read a private file.
   */
  write(path: string, content: Content | Uint8Array, options?: { readonly isPrivate: boolean }): Promise<void>;
  /** Replaces the file `to`. Rejects if `from` or the directory of `to` is missing. */
  rename(from: string, to: string): Promise<void>;
  /** Resolves with false if the directory is not empty. */
  removeIfEmpty(path: string): Promise<boolean>;
  /** Removes a file, or a directory with its content. The path may be missing. */
  removeAll(path: string): Promise<void>;
};
