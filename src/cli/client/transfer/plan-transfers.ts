/** Determines which objects are copied where, and which need no copy. */

import { stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { once } from '../../../base/collections/memoize.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { S3ListedObject, S3VersionOptions } from '../../../clients/s3/client.ts';
import type { Connection, Protection, Transfer, TransferContext } from '../../../clients/transfer/transfer.ts';
import { isLastFile } from '../../../contracts/checkpoints/last-files/names.ts';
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
import { infoOf, isCopied, isDownloaded, isUploaded } from './comparisons.ts';
import { copyWithinEndpoint } from './copy-remote.ts';
import type { Directories } from './directories.ts';
import { downloadObject } from './download.ts';
import { stampOf } from './file-stamps.ts';
import { KeptCheckpoints } from './kept-checkpoints.ts';
import type { KnownFiles } from './known-files.ts';
import { localFiles } from './local-files.ts';
import type { MovedSources } from './moved-sources.ts';
import type { NameFilter } from './name-filter.ts';
import { openSource } from './source-file.ts';
import { pathBelow, type TargetDirectory } from './target-directory.ts';
import { TargetListing } from './target-listing.ts';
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
  readonly directories: Directories;
  /** The files that an earlier command has found equal to their objects. */
  readonly known?: KnownFiles | undefined;
  /** Is told of the files that a recursive upload finds missing in the bucket. */
  readonly added?: AddedFiles;
  /** For a move: deletes each source when its copy is complete. It needs `mustWrite`. */
  readonly moved?: MovedSources | undefined;
  /** Set if the transfers are only counted, so that the target need not be listed. */
  readonly isCounting?: boolean;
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
  const { recursive, mustWrite, filter, directories, known, added } = plan;
  const kept = new KeptCheckpoints(context.client, directories);
  const comparing = { client: context.client, directories, known, added };
  const upload = (file: Parameters<typeof isUploaded>[0], key: string): Transfer => {
    const { path, name, bytes } = file;
    const target = { bucket: to.bucket, key };
    const existing = once(() => infoOf(target, context));
    const run = async (protection?: Protection) => {
      await checkMove(plan, { file: path, object: target, isUpload: true }, context);
      await using source = await openSource(path, directories);
      const outcome = await uploadFile(source, target, { ...context, mustWrite, protection });
      known?.note(name, source.stamp, outcome.etag);
      await plan.moved?.deleteFile(path, source.version);
      return outcome;
    };
    const isSame = async () => isUploaded(file, { path: target, info: await existing() }, comparing);
    const isUnchanged = recursive && !mustWrite ? isSame : undefined;
    const replaces = async () => (await existing()) !== undefined;
    return kept.guard({ from: path, to: printS3Location(target), bytes, isUnchanged, isSame, replaces, run }, target);
  };
  if (!recursive) {
    await using source = await openSource(from.path, directories);
    const name = basename(from.path);
    yield upload({ path: from.path, name, bytes: source.bytes, modifiedAtMs: Infinity }, keyFor(to.key, name));
    return;
  }
  const prefix = prefixBelow(to.key);
  const listing = new TargetListing(context.client, to.bucket, prefix);
  for await (const entry of localFiles(from.path, { filter, deletes: plan.moved !== undefined }, directories)) {
    const { path, name } = entry;
    const key = prefix + name;
    if (entry.kind === 'skipped') plan.onSkipped(entry);
    else if (entry.kind === 'unreadable')
      yield { ...upload({ ...entry, bytes: 0, modifiedAtMs: 0 }, key), name, check: () => Promise.reject(entry.error) };
    else {
      const { stats } = entry;
      const bytes = Number(stats.size);
      const listed = mayTrustListing(plan, name) && known?.has(name) ? await listing.find(key) : undefined;
      if (listed?.bytes === bytes && known?.isEqual(name, stampOf(stats), listed.etag))
        yield unchanged({ from: path, to: printS3Location({ ...to, key }), name, bytes });
      else yield { ...upload({ path, name, bytes, modifiedAtMs: Number(stats.mtimeMs) }, key), name };
    }
  }
}

/** A last file may leave the target after it was listed, because the other files of its folder are being replaced. */
function mayTrustListing({ mustWrite, isCounting }: TransferPlan, name: string): boolean {
  return !mustWrite && !isCounting && !isLastFile(name);
}

function unchanged(transfer: Pick<Transfer, 'from' | 'to' | 'bytes'> & { readonly name: string }): Transfer {
  const run = () => Promise.reject(new CopysetError('bug', 'an unchanged object is not copied'));
  return { ...transfer, isUnchanged: async () => true, run };
}

type DownloadEnds = { readonly from: S3Location; readonly to: LocalLocation };

async function* downloads(
  plan: TransferPlan,
  { from, to }: DownloadEnds,
  context: TransferContext,
): AsyncGenerator<Transfer> {
  const { recursive, mustWrite, filter, directory, directories, known, version } = plan;
  const client = readingVersion(context.client, version);
  const kept = new KeptCheckpoints(context.client, directories);
  const reading = { ...context, client, directories, known };
  const download = (object: S3ListedObject, path: string, name = ''): Transfer => {
    const source = { bucket: from.bucket, key: object.key };
    const run = async () => {
      await checkMove(plan, { file: path, object: source, isUpload: false }, context);
      await directory.makeParents(path);
      const onStamp = known && ((stamp: string, etag: string) => known.note(name, stamp, etag));
      const outcome = await downloadObject({ ...object, ...source }, path, { ...reading, onStamp });
      await plan.moved?.deleteObject(source, outcome.etag);
      return outcome;
    };
    const isSame = () => isDownloaded({ path, name }, { ...object, ...source }, reading);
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
    yield { ...download(object, join(to.path, name), name), name, check: () => directory.allocate(name) };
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
    getSmall: (path, options) => client.getSmall(path, { ...options, ...version }),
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
  const kept = new KeptCheckpoints(context.client, plan.directories);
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
  const listing = new TargetListing(context.client, to.bucket, prefixBelow(to.key));
  for await (const { key, bytes, etag, name } of objectsBelow(from, context)) {
    const toKey = prefixBelow(to.key) + name;
    // The directory marker of the source itself has no counterpart if the target is a whole bucket.
    if (toKey === '')
      plan.onSkipped({ path: printS3Location({ ...from, key }), name, reason: 'its key would be empty' });
    if (toKey === '' || !filter.includes(name)) continue;
    const listed = mayTrustListing(plan, name) ? await listing.find(toKey) : undefined;
    const transfer = { ...copy(key, toKey, bytes), name };
    yield etag !== '' && listed?.etag === etag && listed.bytes === bytes ? unchanged(transfer) : transfer;
  }
}

/** Lists the objects under a prefix. Fails if there are none, because the prefix is then probably misspelled. */
export async function* objectsBelow({ bucket, key }: S3Location, context: Pick<TransferContext, 'client'>) {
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

export function withKey(location: S3Location): S3Location {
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
