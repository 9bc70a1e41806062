/** The S3 operations on objects, uploads and locks, and their listings. */
import { createHmac, randomBytes } from 'node:crypto';
import { memoize } from '../../../src/base/collections/memoize.ts';
import {
  askMany,
  deepFolder,
  deepKey,
  largestXml,
  maxPartBytes,
  objectElements,
  pageEntries,
  putDeepKeys,
  putHuge,
  times,
} from '../../support/costly/inputs.ts';
import { maxDataBytes, textOf } from '../../support/costly/tenant.ts';
import { sized } from '../../support/size.ts';
import type { Case } from './case.ts';
import { askS3, type Describe, type Details, s3Case } from './s3-case.ts';
import { fromHuge, hugeBytes, newBucket, newName, type World } from './world.ts';

const partCount = sized({ sample: pageEntries, full: 10_000 });

const objectHeaders = {
  ...Object.fromEntries(times(64, (at) => [`x-amz-meta-${at}`, 'v'.repeat(30)])),
  'content-disposition': 'x'.repeat(4000),
  'x-amz-tagging': times(10, (at) => `${`${at}`.padEnd(128, 'k')}=${'v'.repeat(256)}`).join('&'),
};

function newPath({ bucket }: World): string {
  return `/${bucket}/${deepKey(0, `${newName()}/${deepFolder}`)}`;
}

async function newUpload(world: World) {
  const path = newPath(world);
  return { path, query: { uploadId: await world.tenant.createUpload(path) } };
}

async function newPart(world: World) {
  const { path, query } = await newUpload(world);
  return { path, query: { ...query, partNumber: '10000' } };
}

/** The server reads and writes the data of a range. This one begins and ends within blocks. */
function largestRange(world: World) {
  return { ...fromHuge(world), 'x-amz-copy-source-range': `bytes=${hugeBytes - maxDataBytes - 1}-${hugeBytes - 2}` };
}

async function copyParts(world: World, count: number, headers: Record<string, string>) {
  const upload = await newUpload(world);
  const queryOf = (at: number) => ({ ...upload.query, partNumber: String(at + 1) });
  const copies = await askMany(world.tenant, count, (at) => ({
    ...upload,
    method: 'PUT',
    query: queryOf(at),
    headers,
  }));
  const parts = copies.map(
    (copy, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${textOf(copy, 'ETag')}</ETag></Part>`,
  );
  return { upload, completion: { ...upload, body: largestXml('CompleteMultipartUpload', parts.join('')) } };
}

const mostParts = memoize((world: World) =>
  copyParts(world, partCount, { 'x-amz-copy-source': `/${world.bucket}/a-seed` }),
);

const fromLargestPart = memoize(async ({ tenant, bucket }: World) => {
  await putHuge(tenant, { bucket, key: 'a-part' }, maxPartBytes);
  return { 'x-amz-copy-source': `/${bucket}/a-part` };
});

async function largestParts(world: World) {
  return await copyParts(world, hugeBytes / maxPartBytes, await fromLargestPart(world));
}

async function copyOfHuge(world: World) {
  const path = newPath(world);
  await askS3(world, 'CopyObject', { path, headers: fromHuge(world) });
  return { path };
}

async function largestForm({ tenant: { key }, bucket }: World): Promise<Details> {
  const conditions = [{ bucket }, ...times(500, () => ['starts-with', '$key', ''])];
  const policy = btoa(JSON.stringify({ expiration: new Date(Date.now() + 3600_000), conditions }));
  const signature = createHmac('sha1', key.secretAccessKey).update(policy).digest('base64');
  const fields = { key: deepKey(0, 'form/'), AWSAccessKeyId: key.accessKeyId, policy, signature };
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.set(name, value);
  form.set('file', new Blob([randomBytes(maxDataBytes)]));
  const encoded = new Response(form);
  return { headers: Object.fromEntries(encoded.headers), body: await encoded.bytes(), isUnsigned: true, status: 204 };
}

const lockQuery = { 'copyset-lock': '', ttl: '60', holder: '"'.repeat(256) };

async function heldLock(world: World) {
  const path = newPath(world);
  const { token } = JSON.parse(await askS3(world, 'AcquireCopysetLock', { path, query: lockQuery })) as {
    token: number;
  };
  return { path, query: { token: String(token) } };
}

async function postToDeepKeys(world: World, query: Record<string, string>) {
  const path = await newBucket(world);
  await askMany(world.tenant, pageEntries, (at) => ({ method: 'POST', path: `${path}/${deepKey(at)}`, query }));
  return path;
}

/** Sends a read to the site, and to the member with both kinds of keys. */
function everywhere(operation: string, details: Details, variant = ''): Case[] {
  const atMember = (atMemberAs: 'tenant' | 'edge') =>
    s3Case(operation, () => ({ ...details, atMemberAs }), `${variant} at a member with the ${atMemberAs}'s key`.trim());
  return [s3Case(operation, () => details, variant), atMember('tenant'), atMember('edge')];
}

const folders: Describe = () => ({
  query: { prefix: deepFolder, delimiter: '/', 'encoding-type': 'url' },
  contains: ['<CommonPrefixes>', pageEntries],
});

function largestPut(world: World, headers = {}): Details {
  return { path: newPath(world), headers: { ...objectHeaders, ...headers }, body: randomBytes(maxDataBytes) };
}

export const objectCases: readonly Case[] = [
  ...['ListObjects', 'ListObjectsV2', 'ListObjectVersions'].flatMap((name) => [
    ...everywhere(name, { query: { prefix: deepFolder }, contains: ['<Key>', pageEntries] }),
    s3Case(name, folders, 'of folders'),
  ]),
  ...everywhere('GetObject', { minBytes: maxDataBytes }),
  ...everywhere('GetObject', { headers: { range: 'bytes=-1000000' }, status: 206, minBytes: 1e6 }, 'of the end'),
  ...everywhere('HeadObject', { query: { partNumber: String(hugeBytes / maxPartBytes) }, status: 206 }),
  s3Case('GetObjectAttributes', () => ({
    headers: { 'x-amz-object-attributes': 'ETag,Checksum,ObjectParts,StorageClass,ObjectSize' },
    contains: [`<ObjectSize>${hugeBytes}<`, 1],
  })),
  s3Case('PutObject', async (world) => ({ ...largestPut(world), ...(await copyOfHuge(world)) })),
  s3Case('PutObject', (world) => largestPut(world, { 'x-amz-server-side-encryption': 'AES256' }), 'with encryption'),
  s3Case('PutObject', (world) => ({ ...largestPut(world), atMemberAs: 'tenant' }), 'at a member'),
  s3Case('PostObject', largestForm),
  s3Case('CopyObject', (world) => ({
    path: newPath(world),
    headers: {
      ...objectHeaders,
      ...fromHuge(world),
      'x-amz-metadata-directive': 'REPLACE',
      'x-amz-tagging-directive': 'REPLACE',
    },
  })),
  s3Case('DeleteObject', copyOfHuge),
  s3Case('DeleteObjects', async (world) => {
    const path = await newBucket(world);
    await putDeepKeys(world.tenant, path.slice(1));
    await askS3(world, 'CopyObject', { path: `${path}/${deepKey(0)}`, headers: fromHuge(world) });
    const body = largestXml('Delete', objectElements(times(pageEntries, deepKey)));
    return { path, body, contains: ['<Deleted>', pageEntries] };
  }),
  s3Case('CreateMultipartUpload', (world) => ({ path: newPath(world), headers: objectHeaders })),
  s3Case('UploadPart', async (world) => ({ ...(await newPart(world)), body: randomBytes(maxDataBytes) })),
  s3Case(
    'UploadPartCopy',
    async (world) => ({ ...(await newPart(world)), headers: largestRange(world) }),
    'of a range',
  ),
  s3Case('UploadPartCopy', async (world) => ({ ...(await newPart(world)), headers: await fromLargestPart(world) })),
  s3Case('ListParts', async (world) => ({ ...(await mostParts(world)).upload, contains: ['<Part>', pageEntries] })),
  s3Case('CompleteMultipartUpload', async (world) => (await mostParts(world)).completion, 'with many parts'),
  s3Case('CompleteMultipartUpload', async (world) => (await largestParts(world)).completion, 'with the largest parts'),
  s3Case('AbortMultipartUpload', async (world) => (await largestParts(world)).upload),
  s3Case('ListMultipartUploads', async (world) => ({
    path: await postToDeepKeys(world, { uploads: '' }),
    contains: ['<Upload>', pageEntries],
  })),
  s3Case('AcquireCopysetLock', (world) => ({ path: newPath(world), query: lockQuery })),
  s3Case('RenewCopysetLock', heldLock),
  s3Case('ReleaseCopysetLock', heldLock),
  s3Case('ListCopysetLocks', async (world) => ({
    path: await postToDeepKeys({ ...world, tenant: await world.addTeam('without-locks') }, lockQuery),
    contains: ['"token"', pageEntries],
  })),
];
