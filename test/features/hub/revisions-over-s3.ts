/** Lets tests compare what the Hub API and the S3 API of a running server show of the model `team/model`. */
import type { S3 } from '@aws-sdk/client-s3';
import { commitOfRevision, parseRepository } from '../../../src/contracts/hub/documents.ts';
import { repositoryKey, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { model } from './read-requests.ts';
import type { Files } from './stored-state.ts';

const Bucket = 'bucket';

export async function keysBelow(s3: S3, Prefix: string): Promise<string[]> {
  const { Contents = [], IsTruncated } = await s3.listObjectsV2({ Bucket, Prefix });
  if (IsTruncated === true) throw new Error(`more than 1,000 keys begin with ${Prefix}`);
  return Contents.map(({ Key = '' }) => Key);
}

/** Resolves the branch `main` and reads its files, as a loader would. */
export async function readOverS3(s3: S3): Promise<Files> {
  const read = async (Key: string) => (await (await s3.getObject({ Bucket, Key })).Body?.transformToString()) ?? '';
  const document = parseRepository(await read(repositoryKey(model)), repositoryKey(model));
  const prefix = revisionPrefix(model, commitOfRevision(document, 'main') ?? '');
  const files: Files = {};
  for (const key of await keysBelow(s3, prefix)) files[key.slice(prefix.length)] = await read(key);
  return files;
}
