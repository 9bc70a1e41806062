/** Reads the repositories of a bucket through the S3 API. */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { type BucketReader, findRepository, printName, readRevision } from '../../../contracts/hub/browse.ts';
import { maxDocumentBytes } from '../../../contracts/hub/documents.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';
import { withHint } from '../../common/report-error.ts';
import { parseRevisionName } from './hub-location.ts';

export function readerOf(client: S3Client, bucket: string): BucketReader {
  const unlessUnreadable = (error: unknown) =>
    isCopysetError(error, 'not_found') && error.details.what !== 'bucket' ? undefined : unlessDenied(error);
  return {
    async *list(prefix, isDeep) {
      try {
        for await (const page of client.list(bucket, { prefix, ...(!isDeep && { delimiter: '/' }) }))
          yield { folders: page.commonPrefixes, objects: page.objects };
      } catch (error) {
        unlessDenied(error);
      }
    },
    readText: async (key) => {
      const bytes = await client.getBytes({ bucket, key }, { maxBytes: maxDocumentBytes }).catch(unlessUnreadable);
      return bytes && Buffer.from(bytes).toString();
    },
    head: async (key) => {
      const info = await client.head({ bucket, key }).catch(unlessUnreadable);
      return info && { sites: info.durableIn ?? [], metadata: info.headers.metadata ?? {} };
    },
  };
}

export async function requireRepository(reader: BucketReader, name: RepositoryName) {
  const repository = await findRepository(reader, name);
  return repository ?? missing(`the bucket has no repository ${printName(name)} that this key may read`);
}

/** Finds what `NAMESPACE/NAME@REVISION` names. The branches of a mirror are those that it has last seen. */
export async function requireRevision(reader: BucketReader, text: string) {
  const { revision, ...name } = parseRevisionName(text);
  const repository = await requireRepository(reader, name);
  const commit = await readRevision(reader, repository, revision);
  return {
    repository,
    commit: commit ?? missing(`the bucket has no revision ${revision ?? 'main'} of ${repository.id}`),
  };
}

function missing(problem: string): never {
  const hint = '`copyset hub ls` lists what is there, `copyset hub pull` fills a mirror, and --bucket names the bucket';
  throw withHint(new CopysetError('not_found', problem), hint);
}
