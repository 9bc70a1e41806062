/**
 * Lists and reads the objects of a bucket, including all versions. An import uses this code to read its source and to
 * list its target.
 */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { maxSmallBytes, type S3Client, type S3ListedObject } from '../../../clients/s3/client.ts';
import { partsOf } from '../../../clients/transfer/checksums.ts';
import { checkKey, isArchived, unlessDenied } from '../../../clients/transfer/denied.ts';
import {
  type ImportSource,
  type SourceObject,
  type SourceVersion,
  sourceChanged,
} from '../../../clients/transfer/source.ts';
import { normalEndpoint } from '../../common/connect-s3.ts';
import { prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { isImportRecord } from './import-record.ts';

export type Versioning = 'never' | 'Enabled' | 'Suspended';

type SourceOptions = {
  readonly versioning: Versioning | undefined;
  readonly hasMd5Etags: boolean;
  readonly withoutTags?: boolean;
  /** Whether the service says with every object if it has tags. MinIO does, whatever the key's permissions are. */
  readonly countsTags?: boolean | undefined;
};

/**
 * Opens a bucket or prefix as the source of an import. `versioning` is undefined if the access key may not read that
 * setting. In that case, as with `never`, only the current versions are read.
 */
export function openS3Source(
  client: S3Client & { readonly endpoint: string },
  { bucket, key }: S3Location,
  { versioning, hasMd5Etags, withoutTags, countsTags }: SourceOptions,
): ImportSource {
  const prefix = prefixBelow(key);
  const pathOf = (name: string) => ({ bucket, key: prefix + name });
  const hasVersions = versioning === 'Enabled' || versioning === 'Suspended';
  const denied = new Set(versioning === undefined ? ['old versions'] : []);
  // A server without versioning may not know the version id parameter.
  const optionOf = ({ versionId }: Pick<SourceVersion, 'versionId'>) => (hasVersions ? { versionId } : {});
  const tagsOf = async (name: string, version: SourceVersion) => {
    if (withoutTags) return undefined;
    try {
      const tags = await client.getTags(pathOf(name), optionOf(version)).catch(unlessDenied).catch(rethrow);
      if (tags === undefined) denied.add('tags of objects');
      return tags;
    } catch (error) {
      return unlessUnsupported(error);
    }
  };
  const explain = (version: SourceVersion) => (error: unknown) => {
    if (isArchived(error)) throw archived(hasVersions ? `its version ${version.versionId}` : 'it', error);
    return rethrow(error);
  };
  /** Reads the metadata of a version, and with the same request the content of a small one. */
  const fetch = async (name: string, version: SourceVersion) => {
    const { bytes, etag } = version;
    if (bytes > 0 && bytes <= maxSmallBytes && !etag.includes('-'))
      return await client
        .getSmall(pathOf(name), { ...optionOf(version), bytes, ifMatch: etag })
        .catch(explain(version));
    const info = await client.head(pathOf(name), { ...optionOf(version), withChecksum: true }).catch(rethrow);
    return { info, content: undefined };
  };
  return {
    hasVersions,
    hasMd5Etags,
    denied,
    server: normalEndpoint(client.endpoint),
    urlOf: (name) => printS3Location(pathOf(name)),
    checkKey: () => checkKey(client),
    objects: () => withoutRecords((hasVersions ? objectsWithVersions : currentObjects)(client, bucket, prefix), prefix),
    has: (name, versionId) =>
      client.head(pathOf(name), optionOf({ versionId })).then(
        () => true,
        async (error: unknown) => {
          if (!hasVersions || !isCopysetError(error, 'request.invalid')) return unlessAbsent(error);
          // Some services answer 400 for a missing version. Amazon does so for an expired token, whatever is asked.
          return await client.head(pathOf(name)).then(() => false, unlessAbsent);
        },
      ),
    describe: async (name, version) => {
      const reading = fetch(name, version);
      const hasTags = countsTags ? (await reading).info.tagCount > 0 : true;
      const [{ info, content }, tags = {}] = await Promise.all([reading, hasTags ? tagsOf(name, version) : undefined]);
      const { headers, checksum, encryption } = info;
      const isOther = strongEtag(info.etag) !== version.etag;
      if (content ? isOther || content.byteLength !== version.bytes : isOther && !hasVersions) throw sourceChanged();
      return { headers, tags, checksum, encryption, content };
    },
    tagsOf,
    partsOf: (name, version) => partsOf(client, pathOf(name), version, optionOf(version)).catch(rethrow),
    read: async function* (name, version, range) {
      if (range.from === range.to) return;
      const refusal = new AbortController();
      const options = { ...optionOf(version), ifMatch: version.etag, range, signal: refusal.signal };
      const { info, from, chunks } = await client.get(pathOf(name), options).catch(explain(version));
      if (strongEtag(info.etag) === version.etag && from === range.from) return yield* chunks;
      refusal.abort();
      if (from === range.from) throw sourceChanged();
      throw new CopysetError('unsupported', 'the source returned another range than the requested one');
    },
  };
}

/** Some services and proxies ignore If-Match, so the ETag of each response is compared. Others mark it as weak. */
function strongEtag(etag: string): string {
  return etag.replaceAll(/^W\/|"/g, '');
}

export function lockReader(client: S3Client, { bucket, key }: S3Location) {
  return (name: string, { versionId }: SourceVersion) =>
    client.getLock({ bucket, key: prefixBelow(key) + name }, { versionId }).catch(rethrow);
}

/** Rethrows an error, as `sourceChanged` if the object was overwritten or deleted after it was listed. */
function rethrow(error: unknown): never {
  if (!isCopysetError(error, 'not_found', 'precondition_failed')) throw error;
  throw sourceChanged(error);
}

function archived(subject: string, cause: unknown): CopysetError {
  const problem = `${subject} is in an archive such as Glacier`;
  return new CopysetError('conflict', `${problem}; restore it at the source, and run the command again`, { cause });
}

/** Some services, such as Cloudflare R2, have no tags. */
export function unlessUnsupported(error: unknown): undefined {
  if (!isCopysetError(error, 'unsupported')) throw error;
  return undefined;
}

function unlessAbsent(error: unknown): false {
  if (!isCopysetError(error, 'not_found')) throw error;
  return false;
}

/** Returns the versioning state of a bucket, or undefined if the access key may not read it. */
export function versioningOf(client: S3Client, bucket: string): Promise<Versioning | undefined> {
  return readVersioning(client, bucket).catch(unlessDenied);
}

export async function readVersioning(client: S3Client, bucket: string): Promise<Versioning> {
  const document = await client.getBucketSetting(bucket, 'versioning');
  return (/<Status>(Enabled|Suspended)<\/Status>/.exec(document ?? '')?.[1] as Versioning | undefined) ?? 'never';
}

export function setVersioning(client: S3Client, bucket: string, status: 'Enabled' | 'Suspended'): Promise<void> {
  const document = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  return client.putBucketSetting(bucket, 'versioning', document);
}

/** Leaves out the records of imports. `prefix` is the one below which the objects are listed. */
export async function* withoutRecords(
  objects: AsyncIterable<SourceObject>,
  prefix: string,
): AsyncGenerator<SourceObject> {
  for await (const object of objects) if (!isImportRecord(prefix + object.name)) yield object;
}

export async function* currentObjects(client: S3Client, bucket: string, prefix: string): AsyncGenerator<SourceObject> {
  for await (const { objects } of client.list(bucket, { prefix })) {
    for (const object of objects) {
      const version = { ...versionFields(object), versionId: 'null', isDeleteMarker: false };
      yield { name: object.key.slice(prefix.length), versions: [version] };
    }
  }
}

/** Lists each object with its versions, oldest first. S3 lists the newest version first, so the order is reversed. */
export async function* objectsWithVersions(
  client: S3Client,
  bucket: string,
  prefix: string,
): AsyncGenerator<SourceObject> {
  let key: string | undefined;
  let versions: SourceVersion[] = [];
  const collected = (): SourceObject[] =>
    key === undefined ? [] : [{ name: key.slice(prefix.length), versions: versions.reverse() }];
  for await (const { objects } of client.listVersions(bucket, { prefix })) {
    for (const listed of objects) {
      if (listed.key !== key) {
        yield* collected();
        key = listed.key;
        versions = [];
      }
      const { versionId, isDeleteMarker } = listed;
      versions.push({ ...versionFields(listed), versionId, isDeleteMarker });
    }
  }
  yield* collected();
}

function versionFields({ bytes, etag, modifiedAtMs }: S3ListedObject) {
  return { bytes, etag, modifiedAtMs };
}
