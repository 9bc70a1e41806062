/** Chooses the objects that `copyset cp s3://… hf://…` publishes, and refuses a source that is not complete. */
import { isDeepStrictEqual } from 'node:util';
import { mapBounded } from '../../../base/async/promises.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3ObjectInfo } from '../../../clients/s3/client.ts';
import { childrenOf, findText, parseXml } from '../../../clients/s3/wire/xml.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import type { Connection } from '../../../clients/transfer/transfer.ts';
import { lastFilesAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { type Encryption, lostEncryption } from '../../../contracts/hub/intake.ts';
import { isFilePath } from '../../../contracts/hub/layout.ts';
import { parentOf, prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { explainDenial, headObject } from '../head-object.ts';
import type { NameFilter } from '../transfer/name-filter.ts';
import { keyFor, lastName, objectsBelow, withKey } from '../transfer/plan-transfers.ts';
import { sourceIsIncomplete } from '../transfer/run-in-order.ts';

export type Choice = {
  readonly from: S3Location;
  /** The folder or the file in the repository. */
  readonly path: string;
  readonly recursive: boolean;
  readonly filter: NameFilter;
};

/** `name` is relative to the source, and `path` to the repository. */
export type Source = {
  readonly key: string;
  readonly bytes: number;
  readonly etag: string;
  readonly name: string;
  readonly path: string;
};

/** Rejects with `not_found` if there is no source, and with `request.invalid` if a path is not valid in a hub. */
export async function findSources(client: Connection, choice: Choice): Promise<Source[]> {
  const { from, path, recursive, filter } = choice;
  const sources: Source[] = [];
  if (recursive) {
    for await (const { key, bytes, etag, name } of objectsBelow(from, { client })) {
      const isMarker = key.endsWith('/') && bytes === 0;
      if (!isMarker && filter.includes(name)) sources.push({ key, bytes, etag, name, path: prefixBelow(path) + name });
    }
  } else {
    const [{ bytes, etag }, name] = [await headObject(client, withKey(from), { advice: 'use -r' }), lastName(from.key)];
    sources.push({ key: from.key, bytes, etag, name, path: keyFor(path, name) });
  }
  if (sources.length === 0)
    throw new CopysetError('not_found', `the filters leave no file of ${printS3Location(from)}; check the patterns`);
  const invalid = sources.find((source) => !isFilePath(source.path));
  if (invalid === undefined) return sources;
  const problem = `a repository cannot have the path ${JSON.stringify(invalid.path)}`;
  throw new CopysetError('request.invalid', `${problem}; leave it out with --exclude, or choose another target`);
}

export type DescribedSource = Source & { readonly info: S3ObjectInfo };

/** These requests carry no data, so many can share one batch, and one commit of the catalog. */
export const requestsAtOnce = 64;

/** Rejects if the key may not read a source, so that a dry run fails where the real one would. */
export function describeSources(client: Connection, { from }: Choice, sources: readonly Source[]) {
  return mapBounded(sources, requestsAtOnce, async (source): Promise<DescribedSource> => {
    const object = { bucket: from.bucket, key: source.key };
    const info = await client.head(object).catch(async (error: unknown) => {
      if (isDenied(error)) throw await explainDenial(client, object, error);
      if (isCopysetError(error) && error.details.status === 400) {
        const problem = `${printS3Location(object)} cannot be described, as is usual with SSE-C`;
        throw new CopysetError('request.invalid', `${problem}; leave it out with --exclude`, { cause: error });
      }
      throw isGone(error) ? hasChanged(object) : error;
    });
    return { ...source, info: { ...info, etag: source.etag } };
  });
}

export function isGone(error: unknown): boolean {
  return isCopysetError(error, 'not_found') && error.details.what !== 'bucket';
}

/**
 * Keys with their own grant for a repository can read its temporary copies, so a source that the server would refuse
 * must not be copied there. If the key may not read the bucket's default, only the server can tell.
 */
export async function refuseLostEncryption(client: Connection, bucket: string, sources: readonly DescribedSource[]) {
  if (sources.every(({ info }) => info.encryption === undefined)) return;
  const usual = await defaultEncryption(client, bucket).catch(unlessDenied);
  if (usual === undefined) return;
  for (const { path, info } of sources) {
    const own = { path, kind: kinds[info.encryption ?? ''], kmsKeyId: info.kmsKeyId };
    const problem = lostEncryption(own, { ...usual, name: bucket });
    if (problem !== undefined) throw new CopysetError('request.invalid', problem);
  }
}

const kinds: Readonly<Record<string, string>> = { AES256: 'sse-s3', 'aws:kms': 'sse-kms' };

async function defaultEncryption(client: Connection, bucket: string): Promise<Encryption> {
  const text = await client.getBucketSetting(bucket, 'encryption');
  const rules = text === undefined ? [] : childrenOf(parseXml(utf8(text)), 'Rule');
  const [usual] = rules.flatMap((rule) => childrenOf(rule, 'ApplyServerSideEncryptionByDefault'));
  if (usual === undefined) return {};
  return { kind: kinds[findText(usual, 'SSEAlgorithm') ?? ''], kmsKeyId: findText(usual, 'KMSMasterKeyID') };
}

/** Copies that were made between two equal listings belong to one state of the source. */
export async function refuseChanged(client: Connection, choice: Choice, before: readonly Source[]): Promise<void> {
  if (choice.recursive && !isDeepStrictEqual(await findSources(client, choice), before)) throw hasChanged(choice.from);
}

export function hasChanged(source: { readonly bucket: string; readonly key: string }): CopysetError {
  const problem = `nothing was published, because ${printS3Location(source)} has changed during the copy`;
  return new CopysetError('conflict', `${problem}; wait until it is complete`);
}

/** Rejects if the commits of its run say that the source is not a whole checkpoint. Some keys may not ask that. */
export async function refuseUnfinished(client: Connection, { from, recursive }: Choice): Promise<void> {
  const source = { bucket: from.bucket, key: recursive ? prefixBelow(from.key) : from.key };
  if (source.key === '') return;
  const refuse = (problem: string): never => {
    throw new CopysetError('conflict', `${printS3Location(source)} ${problem}, or publish it as it is with --force`);
  };
  const progress = await client.checkpointProgress(source.bucket, source.key).catch(unlessDenied);
  const checkpoint = progress?.checkpoint;
  if (checkpoint?.state === 'changed')
    refuse(`has changed since its commit: ${checkpoint.change}. Choose another step`);
  if (progress === undefined || checkpoint !== undefined || !recursive) return;
  const latest = await client.latestCheckpoint(source.bucket, parentOf(source).key).catch(unlessDenied);
  if (latest?.outcome === 'found')
    refuse('has no commit, unlike other checkpoints of its run, so its save may be unfinished. Wait for the commit');
}

/** As between buckets, no file is replaced below a last file, such as `_SUCCESS`, that only the target has. */
export function refuseMixture(choice: Choice, sources: readonly Source[], existing: ReadonlySet<string>): void {
  const [folder, names] = [prefixBelow(choice.path), new Set(sources.map(({ name }) => name))];
  const isLeft = (last: string): boolean => existing.has(folder + last) && !names.has(last);
  for (const { name, path } of choice.recursive ? sources : []) {
    const last =
      existing.has(path) && lastFilesAround(name).find((each) => isLeft(each) && choice.filter.includes(each));
    if (last) throw sourceIsIncomplete(folder + last);
  }
}
