/** The optional interface for serving downloads from the page cache (docs/design/reads.md). */
import type { CallOptions } from '../../base/async/abort.ts';
import type { FileSpan } from '../../base/os/libc.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { StoredRange } from './stored-form.ts';

/** A range of a stored block in its file. The file stays open and unchanged until `release` is called, exactly once. */
export type OpenFileRange = {
  readonly span: FileSpan;
  /** Whether the volume has deleted this copy, or written the block again, since the range was opened. */
  isObsolete?(): boolean;
  release(): void;
};

/**
 * Identifies a stored copy and the state of its file. The value changes when the copy is moved or rewritten, and when
 * the file is written to or reloaded after an eviction. It is meaningful only for one volume in one process.
 */
export type BlockPlace = string;

/** Whether two places differ at most by reads from the device. A place ends with its file's `changeMarker`. */
export function isSameCopy(one: BlockPlace, other: BlockPlace): boolean {
  return one === other || one.split('+')[0] === other.split('+')[0];
}

/** Reads that only a volume in local files can offer. Only `load` waits. Callers can always fall back to `read`. */
export type PageCache = {
  /**
   * Reads stored bytes from the disk into the page cache, without copying or verifying them. Resolves with false if
   * that did not work; `read` then gets the bytes or reports the problem.
   */
  load?(address: BlockAddress, range: StoredRange, options?: CallOptions): Promise<boolean>;
  /** Returns the copy's current location, or undefined if the block is missing or the location is not known at once. */
  placeOf(address: BlockAddress): BlockPlace | undefined;
  /**
   * Returns an unverified file range, or undefined if it is probably not in the page cache. `isCopied` tells the
   * metrics that it will not be sent with `sendfile`.
   */
  fileRange(address: BlockAddress, range: StoredRange, use?: { readonly isCopied: boolean }): OpenFileRange | undefined;
  /**
   * Fills `into` with unverified stored bytes, starting at offset `from`. Returns false unless all of them are cached.
   */
  readNow(address: BlockAddress, from: number, into: Uint8Array): boolean;
};
