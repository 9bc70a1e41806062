/** Batches with the most entries, the longest keys and the largest archives. */
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { KiB } from '../../../src/base/units.ts';
import { maxArchiveBytes, maxBatchEntries } from '../../../src/contracts/s3/batch.ts';
import { archiveOf, batch, extractHeaders } from '../../support/batches.ts';
import { deepKey, times } from '../../support/costly/inputs.ts';
import type { Case } from './case.ts';
import { type Details, s3Case } from './s3-case.ts';
import { newBucket, type World } from './world.ts';

const keys = times(maxBatchEntries, (at) => deepKey(at));
const allSucceed = { contains: ['"status":200', maxBatchEntries] } as const;
const reading: Details = { body: batch('get', keys).body, ...allSucceed };

/** A long name takes 2 KiB of an archive. */
function largestArchive(contentOf: (bytes: number) => Uint8Array): Buffer {
  const bytes = Math.floor(maxArchiveBytes / maxBatchEntries) - 3 * KiB;
  return archiveOf(keys.map((key) => ({ key, content: contentOf(bytes) })));
}

async function extracting(world: World, body: Buffer): Promise<Details> {
  return { path: `${await newBucket(world)}/unused`, headers: Object.fromEntries(extractHeaders), body };
}

export const batchCases: readonly Case[] = [
  s3Case('GetCopysetBatch', () => reading),
  s3Case('GetCopysetBatch', () => ({ ...reading, atMemberAs: 'tenant' }), 'at a member'),
  s3Case('HeadCopysetBatch', () => reading),
  s3Case('PutCopysetBatch', async (world) => ({
    path: await newBucket(world),
    body: largestArchive(randomBytes),
    ...allSucceed,
  })),
  s3Case('CopyCopysetBatch', async (world) => {
    const copies = keys.map((key) => ({ key, headers: { 'x-amz-copy-source': `/${world.bucket}/${key}` } }));
    return { path: await newBucket(world), body: batch('copy', copies).body, ...allSucceed };
  }),
  s3Case('PutObjectExtract', (world) => extracting(world, gzipSync(largestArchive((bytes) => Buffer.alloc(bytes))))),
  s3Case(
    'PutObjectExtract',
    async (world) => ({ ...(await extracting(world, gzipSync(Buffer.alloc(8 * maxArchiveBytes)))), status: 400 }),
    'that grows too large',
  ),
];
