/**
 * Lists the objects of a bucket with all versions, and reads them: the source of an import, and what its target has.
 */
import { mapBounded } from '../../base/async/promises.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { S3Client, S3ListedObject, S3Path } from '../../s3-client/client.ts';
import { prefixBelow, printRemote, type RemoteLocation } from '../s3-location.ts';
import { type ByteRange, type ImportSource, type SourceObject, type SourceVersion, sourceChanged } from './source.ts';

export async function openS3Source(client: S3Client, { bucket, key }: RemoteLocation): Promise<ImportSource> {
  const prefix = prefixBelow(key);
  const pathOf = (name: string) => ({ bucket, key: prefix + name });
  const hasVersions = (await versioningOf(client, bucket)) !== 'never';
  // servers without versioning do not know the parameter
  const optionOf = ({ versionId }: SourceVersion) => (hasVersions ? { versionId } : {});
  return {
    hasVersions,
    urlOf: (name) => printRemote(pathOf(name)),
    objects: () => (hasVersions ? objectsWithVersions(client, bucket, prefix) : currentObjects(client, bucket, prefix)),
    describe: async (name, version) => {
      const options = optionOf(version);
      const [{ headers }, tags] = await Promise.all([
        client.head(pathOf(name), options),
        client.getTags(pathOf(name), options),
      ]).catch(rethrow);
      return { headers, tags };
    },
    tagsOf: (name, version) => client.getTags(pathOf(name), optionOf(version)).catch(rethrow),
    partsOf: (name, version) => partsOf(client, pathOf(name), { version, option: optionOf(version) }).catch(rethrow),
    read: async function* (name, version, range) {
      if (version.bytes === 0) return;
      const options = { ...optionOf(version), ifMatch: version.etag, range };
      yield* (await client.get(pathOf(name), options).catch(rethrow)).chunks;
    },
  };
}

/** The object may have been overwritten or deleted after it was listed. */
function rethrow(error: unknown): never {
  if (!isCopysetError(error, 'not_found', 'precondition_failed')) throw error;
  throw sourceChanged(error);
}

export async function versioningOf(client: S3Client, bucket: string): Promise<'never' | 'Enabled' | 'Suspended'> {
  const document = await client.getBucketSetting(bucket, 'versioning');
  const status = /<Status>(Enabled|Suspended)<\/Status>/.exec(document ?? '')?.[1];
  return (status as 'Enabled' | 'Suspended' | undefined) ?? 'never';
}

/**
 * Part sizes of a multipart object, whose ETag ends with the number of parts. Undefined if its part numbers have gaps:
 * then the copy has other parts, and so another ETag.
 */
async function partsOf(
  client: S3Client,
  path: S3Path,
  { version, option }: { readonly version: SourceVersion; readonly option: { readonly versionId?: string } },
): Promise<readonly ByteRange[] | undefined> {
  const count = Number(/^[0-9a-f]{32}-(\d+)$/.exec(version.etag)?.[1] ?? 0);
  if (count === 0 || version.bytes === 0) return undefined;
  const numbers = Array.from({ length: count }, (_, at) => at + 1);
  const sizeOf = async (part: number) => {
    const found = await client.head(path, { ...option, part }).catch((error: unknown) => {
      if (!isCopysetError(error, 'request.invalid')) throw error; // there is no such part
    });
    return found?.bytes;
  };
  const ranges: ByteRange[] = [];
  for (const bytes of await mapBounded(numbers, 8, sizeOf)) {
    if (bytes === undefined) return undefined;
    const from = ranges.at(-1)?.to ?? 0;
    ranges.push({ from, to: from + bytes });
  }
  return ranges.at(-1)?.to === version.bytes ? ranges : undefined;
}

async function* currentObjects(client: S3Client, bucket: string, prefix: string): AsyncGenerator<SourceObject> {
  for await (const { objects } of client.list(bucket, { prefix })) {
    for (const object of objects) {
      const version = { ...versionFields(object), versionId: 'null', isDeleteMarker: false };
      yield { name: object.key.slice(prefix.length), versions: [version] };
    }
  }
}

/** The listing has the newest version of a key first. */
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
        [key, versions] = [listed.key, []];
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
