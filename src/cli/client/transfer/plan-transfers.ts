/** Determines which objects are copied where, and which need no copy. */

import { lstat, stat, utimes } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { once } from '../../../base/collections/memoize.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { S3ListedObject, S3ObjectInfo, S3Path, S3VersionOptions } from '../../../clients/s3/client.ts';
import { hasSameContent, isSameChecksum } from '../../../clients/transfer/checksums.ts';
import type { Connection, Protection, Transfer, TransferContext } from '../../../clients/transfer/transfer.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import {
  type LocalLocation,
  type Location,
  prefixBelow,
  printS3Location,
  refuseOverlap,
  type S3Location,
} from '../../common/s3-location.ts';
import { headObject } from '../head-object.ts';
import { type Move, refuseMountedObject, refuseUnsafeMove } from './bucket-mounts.ts';
import type { AddedFiles } from './commits.ts';
import { copyWithinEndpoint } from './copy-remote.ts';
import { downloadObject } from './download.ts';
import { KeptCheckpoints } from './kept-checkpoints.ts';
import { localFiles } from './local-files.ts';
import type { MovedSources } from './moved-sources.ts';
import type { NameFilter } from './name-filter.ts';
import { openSource } from './source-file.ts';
import { pathBelow, type TargetDirectory } from './target-directory.ts';
import { uploadFile } from './upload.ts';

export type TransferPlan = {
  readonly from: Location;
  readonly to: Location;
  readonly recursive: boolean;
  /** Whether to copy even if the target appears to be unchanged. */
  readonly mustWrite: boolean;
  /** The version to copy; by default the current one. */
  readonly version: S3VersionOptions;
  /** Selects the names below `from` that a recursive transfer copies. */
  readonly filter: NameFilter;
  /** Chooses the local path for each object of a recursive download. */
  readonly directory: TargetDirectory;
  /** Is told of the files that a recursive upload finds missing in the bucket. */
  readonly added?: AddedFiles;
  /** For a move: deletes each source when its copy is complete. It needs `mustWrite`. */
  readonly moved?: MovedSources | undefined;
  /** Called for entries that have no content to copy, such as sockets and unfinished downloads. */
  readonly onSkipped: (skipped: { readonly path: string; readonly name: string; readonly reason: string }) => void;
};

/** Lists the transfers without changing anything. Changes happen only when the caller runs a transfer. */
export function planTransfers(plan: TransferPlan, context: TransferContext): AsyncIterable<Transfer> {
  const { from, to } = plan;
  if (from.kind === 'local' && to.kind === 'remote') return uploads(plan, { from, to }, context);
  if (from.kind === 'remote' && to.kind === 'local') return downloads(plan, { from, to }, context);
  if (from.kind === 'remote' && to.kind === 'remote') return copies(plan, { from, to }, context);
  throw new CopysetError('request.invalid', 'both are local paths; one of them must be s3://BUCKET/KEY');
}

type UploadEnds = { readonly from: LocalLocation; readonly to: S3Location };

async function* uploads(
  plan: TransferPlan,
  { from, to }: UploadEnds,
  context: TransferContext,
): AsyncGenerator<Transfer> {
  const { recursive, mustWrite, filter } = plan;
  const kept = new KeptCheckpoints(context.client);
  const upload = (path: string, key: string, bytes: number): Transfer => {
    const target = { bucket: to.bucket, key };
    const existing = once(() => infoOf(target, context));
    const run = async (protection?: Protection) => {
      await checkMove(plan, { file: path, object: target, isUpload: true }, context);
      await using source = await openSource(path);
      const outcome = await uploadFile(source, target, { ...context, mustWrite, protection });
      await plan.moved?.deleteFile(path, source.version);
      return outcome;
    };
    const isSame = async () => isUploaded(path, { path: target, info: await existing() }, context, plan.added);
    const isUnchanged = recursive && !mustWrite ? isSame : undefined;
    const replaces = async () => (await existing()) !== undefined;
    return kept.guard({ from: path, to: printS3Location(target), bytes, isUnchanged, isSame, replaces, run }, target);
  };
  if (!recursive) {
    await using source = await openSource(from.path);
    yield upload(from.path, keyFor(to.key, basename(from.path)), source.bytes);
    return;
  }
  for await (const entry of localFiles(from.path, { filter, deletes: plan.moved !== undefined })) {
    const { path, name } = entry;
    const transfer = { ...upload(path, prefixBelow(to.key) + name, entry.kind === 'file' ? entry.bytes : 0), name };
    if (entry.kind === 'skipped') plan.onSkipped(entry);
    else if (entry.kind === 'file') yield transfer;
    else yield { ...transfer, check: () => Promise.reject(entry.error) };
  }
}

type DownloadEnds = { readonly from: S3Location; readonly to: LocalLocation };

async function* downloads(
  plan: TransferPlan,
  { from, to }: DownloadEnds,
  context: TransferContext,
): AsyncGenerator<Transfer> {
  const { recursive, mustWrite, filter, directory, version } = plan;
  const client = readingVersion(context.client, version);
  const kept = new KeptCheckpoints(context.client);
  const download = (object: S3ListedObject, path: string): Transfer => {
    const source = { bucket: from.bucket, key: object.key };
    const beforeRename = async (partial: string, { etag }: S3ObjectInfo) => {
      if (etag === object.etag) await utimes(partial, object.modifiedAtMs / 1000, object.modifiedAtMs / 1000);
    };
    const run = async () => {
      await checkMove(plan, { file: path, object: source, isUpload: false }, context);
      await directory.makeParents(path);
      const outcome = await downloadObject(source, path, { ...context, client, beforeRename });
      await plan.moved?.deleteObject(source, outcome.etag);
      return outcome;
    };
    const isSame = () => isDownloaded(path, { ...object, ...source }, { ...context, client });
    const isUnchanged = recursive && !mustWrite ? isSame : undefined;
    return kept.guard({ from: printS3Location(source), to: path, bytes: object.bytes, isUnchanged, isSame, run }, path);
  };
  if (!recursive) {
    const info = await headObject(context.client, withKey(from), { advice: 'use -r', ...version });
    const path = (await isDirectory(to.path)) ? pathBelow(to.path, lastName(from.key)) : to.path;
    yield download({ ...info, key: from.key }, path);
    return;
  }
  for await (const { name, ...object } of objectsBelow(from, context)) {
    // Some tools create empty objects as markers for directories.
    const isMarker = object.key.endsWith('/') && object.bytes === 0;
    if (isMarker || !filter.includes(name)) continue;
    yield { ...download(object, join(to.path, name)), name, check: () => directory.allocate(name) };
  }
}

/** Returns a client that reads and copies this version instead of the current one. */
function readingVersion(client: Connection, version: S3VersionOptions): Connection {
  return {
    ...client,
    copy: (from, to, options) => client.copy({ ...from, ...version }, to, options),
    copyPart: (upload, number, from, options) => client.copyPart(upload, number, { ...from, ...version }, options),
    getTags: (path, options) => client.getTags(path, { ...options, ...version }),
    head: (path, options) => client.head(path, { ...options, ...version }),
    getBytes: (path, options) => client.getBytes(path, { ...options, ...version }),
  };
}

/** Throws if a mount makes a move unsafe. A recursive move was already checked for overlap before it began. */
async function checkMove({ moved, recursive }: TransferPlan, move: Move, { client }: TransferContext): Promise<void> {
  if (moved === undefined) return;
  if (!recursive) await refuseMountedObject(client, move);
  await refuseUnsafeMove(client, move);
}

type CopyEnds = { readonly from: S3Location; readonly to: S3Location };

async function* copies(plan: TransferPlan, { from, to }: CopyEnds, context: TransferContext): AsyncGenerator<Transfer> {
  const { recursive, mustWrite, filter, version } = plan;
  const client = readingVersion(context.client, version);
  const kept = new KeptCheckpoints(context.client);
  const copy = (fromKey: string, toKey: string, bytes: number): Transfer => {
    const source = { bucket: from.bucket, key: fromKey };
    const target = { bucket: to.bucket, key: toKey };
    if (source.bucket === target.bucket && fromKey === toKey && version.versionId === undefined)
      throw new CopysetError('request.invalid', `${printS3Location(source)} cannot be copied onto itself`);
    const run = async () => {
      const info = await client.head(source);
      const outcome = await copyWithinEndpoint({ path: source, info }, target, { ...context, client });
      await plan.moved?.deleteObject(source, info.etag);
      return outcome;
    };
    const existing = once(() => infoOf(target, context));
    const isSame = async () => isCopied(source, await existing(), { ...context, client });
    const isUnchanged = recursive && !mustWrite ? isSame : undefined;
    const replaces = async () => (await existing()) !== undefined;
    const urls = { from: printS3Location(source), to: printS3Location(target) };
    return kept.guard({ ...urls, bytes, isUnchanged, isSame, replaces, run }, target);
  };
  if (!recursive) {
    const { bytes } = await headObject(context.client, withKey(from), { advice: 'use -r', ...version });
    yield copy(from.key, keyFor(to.key, lastName(from.key)), bytes);
    return;
  }
  refuseOverlap(from, to);
  for await (const { key, bytes, name } of objectsBelow(from, context)) {
    const toKey = prefixBelow(to.key) + name;
    // The directory marker of the source itself has no counterpart if the target is a whole bucket.
    if (toKey === '')
      plan.onSkipped({ path: printS3Location({ ...from, key }), name, reason: 'its key would be empty' });
    else if (filter.includes(name)) yield { ...copy(key, toKey, bytes), name };
  }
}

/** Lists the objects under a prefix. Fails if there are none, because the prefix is then probably misspelled. */
async function* objectsBelow({ bucket, key }: S3Location, context: TransferContext) {
  const prefix = prefixBelow(key);
  let isEmpty = true;
  for await (const { objects } of context.client.list(bucket, { prefix })) {
    for (const object of objects) yield { ...object, name: object.key.slice(prefix.length) };
    isEmpty &&= objects.length === 0;
  }
  if (!isEmpty) return;
  const problem = `there are no objects under ${printS3Location({ bucket, key: prefix })}`;
  if (key === prefix || (await infoOf({ bucket, key }, context)) === undefined)
    throw new CopysetError('not_found', problem);
  throw new CopysetError('request.invalid', `${problem}; copy the single object with \`copyset cp\`, without -r`);
}

/**
 * Returns the target key for a source called `name`. A key that is empty or ends with a slash is treated as a
 * directory.
 */
export function keyFor(key: string, name: string): string {
  const chosen = key === '' || key.endsWith('/') ? key + name : key;
  if (chosen === '') throw new CopysetError('request.invalid', 'the target needs a key: s3://BUCKET/KEY');
  return chosen;
}

export function lastName(key: string): string {
  return key.slice(key.lastIndexOf('/') + 1);
}

function withKey(location: S3Location): S3Location {
  if (location.key !== '') return location;
  throw new CopysetError(
    'request.invalid',
    `${printS3Location(location)} is a bucket; add a key, or use -r to copy all objects`,
  );
}

export async function isDirectory(path: string): Promise<boolean> {
  if (path.endsWith('/')) return true;
  const found = await stat(path).catch(() => undefined); // The path may not exist yet.
  return found?.isDirectory() === true;
}

/**
 * Whether the object already has the file's content. An object without a usable checksum counts as different, so it is
 * uploaded again and gets a checksum.
 */
async function isUploaded(
  file: string,
  { path, info }: { readonly path: S3Path; readonly info: S3ObjectInfo | undefined },
  context: TransferContext,
  added?: AddedFiles,
): Promise<boolean> {
  // If `stat` fails, the upload reports what is wrong with the file.
  const found = await stat(file).catch(() => undefined);
  if (info === undefined && found !== undefined) added?.add(path.key, found.mtimeMs);
  if (info === undefined || info.bytes !== found?.size) return false;
  return (await hasSameContent(context.client, file, { path, info })) ?? false;
}

/**
 * Whether the file already has the object's content. If the object has no usable checksum, the modification times are
 * compared, because a download gives the file the object's time. A symbolic link always counts as different, because
 * this same command may replace or delete the link's target.
 */
async function isDownloaded(file: string, object: S3Path & S3ListedObject, context: TransferContext): Promise<boolean> {
  // If `lstat` fails, the download reports what is wrong with the path.
  const found = await lstat(file).catch(() => undefined);
  if (!found?.isFile() || found.size !== object.bytes) return false;
  const info = await infoOf(object, context);
  if (info?.etag !== object.etag) return false;
  const isSame = await hasSameContent(context.client, file, { path: object, info });
  return isSame ?? Math.round(found.mtimeMs) === object.modifiedAtMs;
}

async function isCopied(from: S3Path, target: S3ObjectInfo | undefined, context: TransferContext): Promise<boolean> {
  const source = target && (await infoOf(from, context));
  if (target === undefined || source?.bytes !== target.bytes) return false;
  const isStrong = source.checksum?.kind.startsWith('crc') === false;
  return source.etag === target.etag || (isStrong && isSameChecksum(source.checksum, target.checksum));
}

/** Returns the metadata for a comparison, or undefined if the object is missing or the access key may not read it. */
export function infoOf(object: S3Path, { client }: TransferContext): Promise<S3ObjectInfo | undefined> {
  return client.head(object, { withChecksum: true }).catch(unlessMissingOrDenied);
}
