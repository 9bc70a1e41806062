/**
 * Reads from a volume in a storage engine without owning it. The owner says where the bytes are (`Volume.locate`), and
 * another node fetches them from the engine, so that more nodes add throughput. Files in an engine never change and
 * their names are never used for other content. A stale location therefore yields the right bytes or `not_found`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { StoredRange } from './stored-form.ts';

export type EngineLocation = {
  /** The key of an S3 object, or the absolute path of an HDFS file. */
  readonly file: string;
  /** The bytes to read, up to the end of the file. Undefined for the whole file. */
  readonly range?: StoredRange | undefined;
};

export type DirectReader = {
  /** Rejects with `not_found` if the file has been moved or deleted, and with other codes if the engine fails. */
  read(location: EngineLocation, options?: CallOptions): Promise<Uint8Array>;
  /** Reads the id of the volume, which shows that this node can reach the engine. */
  identify(options?: CallOptions): Promise<VolumeId>;
  /** Closes the client of the engine. */
  close(): void;
};

/** Throws `request.invalid` unless the file is below `folder`, which is empty or ends with a slash. */
export function assertInside(folder: string, { file }: EngineLocation): void {
  if (file.startsWith(folder) && !file.split('/').includes('..')) return;
  throw new CopysetError('request.invalid', `${file} is not a file of the volume in ${folder}`);
}
