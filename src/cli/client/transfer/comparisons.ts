/** Decides whether a target has the content of its source already. docs/design/writes.md says what counts as proof. */
import type { S3Client, S3ListedObject, S3ObjectInfo, S3Path } from '../../../clients/s3/client.ts';
import { hasSameContent, isSameChecksum, type StoredObject } from '../../../clients/transfer/checksums.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import type { AddedFiles } from './commits.ts';
import type { Directories } from './directories.ts';
import { stampOf } from './file-stamps.ts';
import type { KnownFiles } from './known-files.ts';
import { openSource } from './source-file.ts';

type Comparing = {
  readonly client: S3Client;
  readonly directories: Directories;
  readonly known?: KnownFiles | undefined;
  readonly added?: AddedFiles | undefined;
};

/** `name` is relative to the directory that is copied. */
export type NamedFile = { readonly path: string; readonly name: string };

/**
 * Whether the object already has the file's content. An object without a usable checksum counts as different, so it is
 * uploaded again and gets a checksum.
 */
export async function isUploaded(
  file: NamedFile & { readonly bytes: number; readonly modifiedAtMs: number },
  { path, info }: { readonly path: S3Path; readonly info: S3ObjectInfo | undefined },
  how: Comparing,
): Promise<boolean> {
  if (info === undefined) how.added?.add(path.key, file.modifiedAtMs);
  return info?.bytes === file.bytes && (await compare(file, { path, info }, how)) === true;
}

/**
 * Whether the file already has the object's content. If the object has no usable checksum, the modification times are
 * compared, because a download gives the file the object's time. A symbolic link always counts as different, because
 * this same command may replace or delete the link's target.
 */
export async function isDownloaded(file: NamedFile, object: S3Path & S3ListedObject, how: Comparing): Promise<boolean> {
  const found = await (await how.directories.around(file.path)).calls.lstat(file.path);
  if (!found?.isFile() || Number(found.size) !== object.bytes) return false;
  if (how.known?.isEqual(file.name, stampOf(found), object.etag)) return true;
  const info = await infoOf(object, how);
  if (info?.etag !== object.etag) return false;
  const isSame = await compare(file, { path: object, info }, how);
  return isSame ?? Math.round(Number(found.mtimeNs / 1000n) / 1000) === object.modifiedAtMs;
}

/** Hashes the file, and remembers a match. Returns undefined if the object has no usable checksum. */
async function compare({ path, name }: NamedFile, object: StoredObject, { client, directories, known }: Comparing) {
  await using source = await openSource(path, directories);
  const isSame = source.bytes === object.info.bytes && (await hasSameContent(client, () => source.scan(), object));
  if (isSame) known?.note(name, source.stamp, object.info.etag);
  return isSame;
}

export async function isCopied(from: S3Path, target: S3ObjectInfo | undefined, how: Pick<Comparing, 'client'>) {
  const source = target && (await infoOf(from, how));
  if (target === undefined || source?.bytes !== target.bytes) return false;
  const isStrong = source.checksum?.kind.startsWith('crc') === false;
  return source.etag === target.etag || (isStrong && isSameChecksum(source.checksum, target.checksum));
}

/** Returns the metadata for a comparison, or undefined if the object is missing or the access key may not read it. */
export function infoOf(object: S3Path, { client }: Pick<Comparing, 'client'>): Promise<S3ObjectInfo | undefined> {
  return client.head(object, { withChecksum: true }).catch(unlessMissingOrDenied);
}
