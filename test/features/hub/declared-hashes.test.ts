/** A client can make the hub believe nothing that the store has not verified. */
import { hash, randomBytes } from 'node:crypto';
import { PutObjectCommand, type S3 } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { commitKey, hubEndpoint, repositoryKey, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { signForm, submit } from '../../api/s3/forms/forms.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { Reader, startUpstream } from './mirror-setup.ts';
import { allow, hubRequests, model, publicPolicy, tokenOf } from './read-requests.ts';
import { lines, startWithModel, Uploader } from './uploader.ts';

const site = await TestSite.start('main', { threads: process.platform === 'linux' ? 1 : 0 });
afterAll(() => site[Symbol.asyncDispose]());
const [root, Bucket] = [site.client(), 'bucket'];
await root.createBucket({ Bucket });
const hub = new Uploader(hubEndpoint(site.server.endpoint, Bucket), site.server.credentials);
await hub.create();
await hub.upload('good weights');
const files = { weights: 'good weights', config: 'good config' };
const pinned = (await hub.commit([lines.large('weights', files.weights), lines.file('config', files.config)])).body
  .commitOid;
const prefix = revisionPrefix(model, pinned);

async function clientWith(name: string, ...Statement: object[]): Promise<S3> {
  return site.client(await site.admin.createKey({ name, policy: JSON.stringify({ Statement }) }));
}

const writer = await clientWith('writer', allow('s3:PutObject', '*'), allow('s3:GetObject', 'own/*'));

type Write = { readonly Key: string; readonly Body: string; readonly Metadata: Record<string, string> };
type Door = (client: S3, write: Write) => Promise<unknown>;

async function inParts(client: S3, { Key, Metadata }: Write, store: (part: PartPath) => Promise<string | undefined>) {
  const { UploadId } = await client.createMultipartUpload({ Bucket, Key, Metadata });
  const Parts = [{ PartNumber: 1, ETag: await store({ Bucket, Key, UploadId, PartNumber: 1 }) }];
  await client.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload: { Parts } });
}

type PartPath = { Bucket: string; Key: string; UploadId: string | undefined; PartNumber: number };

async function sourceOf(client: S3, Body: string, Metadata = {}): Promise<string> {
  await client.putObject({ Bucket, Key: 'own/source', Body, Metadata });
  return `${Bucket}/own/source`;
}

async function requireOk(status: number, text: string): Promise<void> {
  if (status >= 300) throw new Error(text);
}

/** Every way in which an S3 client can make an object with metadata. */
const doors: Readonly<Record<string, Door>> = {
  'a PUT': (client, write) => client.putObject({ Bucket, ...write }),
  'an encrypted PUT': (client, write) => client.putObject({ Bucket, ...write, ServerSideEncryption: 'AES256' }),
  'a presigned URL': async (client, { Body: body, ...write }) => {
    const url = await getSignedUrl(client, new PutObjectCommand({ Bucket, ...write }));
    const response = await fetch(url, { method: 'PUT', body });
    await requireOk(response.status, await response.text());
  },
  'a form': async (client, { Key, Body: file, Metadata }) => {
    const Fields = Object.fromEntries(Object.entries(Metadata).map(([name, value]) => [`x-amz-meta-${name}`, value]));
    const { outcome, text } = await submit(await signForm(client, { Key, Fields }), { file });
    await requireOk(Number.parseInt(outcome, 10), text);
  },
  'a multipart upload': (client, write) =>
    inParts(client, write, async (part) => (await client.uploadPart({ ...part, Body: write.Body })).ETag),
  'a multipart copy': async (client, write) => {
    const CopySource = await sourceOf(client, write.Body);
    await inParts(
      client,
      write,
      async (part) => (await client.uploadPartCopy({ ...part, CopySource })).CopyPartResult?.ETag,
    );
  },
  'a copy with new metadata': async (client, { Body, ...write }) => {
    const CopySource = await sourceOf(client, Body, { 'hub-hash': hash('sha256', Body) });
    await client.copyObject({ Bucket, ...write, CopySource, MetadataDirective: 'REPLACE' });
  },
  'a copy that keeps the metadata': async (client, { Key, Body, Metadata }) =>
    client.copyObject({ Bucket, Key, CopySource: await sourceOf(client, Body, Metadata) }),
};

test.for(Object.entries(doors))('%s replaces a file of a commit only with the same bytes', async ([, write]) => {
  for (const [path, Body] of Object.entries(files)) {
    const Key = prefix + path;
    const { Metadata = {} } = await root.headObject({ Bucket, Key });
    await expect(write(writer, { Key, Body: Body.replace('good', 'evil'), Metadata })).rejects.toThrow('hub-hash');
    expect((await hub.read(pinned))?.files).toEqual(files);
    // This is how a repository moves to another store, and how a damaged file is restored.
    await root.deleteObject({ Bucket, Key });
    await write(writer, { Key, Body, Metadata });
    expect((await hub.read(pinned))?.files).toEqual(files);
  }
});

test.for(Object.entries(doors))('%s needs s3:ReplicateObject to write a document of the hub', async ([, write]) => {
  const isPrivate = { ...model, isPrivate: true };
  for (const Key of [commitKey(model, pinned), repositoryKey(model), repositoryKey(isPrivate)])
    await expect(write(writer, { Key, Body: '{}', Metadata: {} })).rejects.toThrow('s3:ReplicateObject');
  expect((await hub.read(pinned))?.files).toEqual(files);
});

test('a key with s3:ReplicateObject copies a repository', async () => {
  const mover = await clientWith('mover', ...['Get', 'Put', 'Replicate'].map((verb) => allow(`s3:${verb}Object`, '*')));
  for (const { Key = '' } of (await root.listObjectsV2({ Bucket, Prefix: 'models/team/model/' })).Contents ?? [])
    await mover.copyObject({ Bucket, Key: Key.replace('/team/', '/moved/'), CopySource: `${Bucket}/${Key}` });
  expect(await (await hub.fetch(`/moved/model/resolve/${pinned}/weights`)).text()).toBe(files.weights);
});

test('an upload that the store cannot decrypt loses its declared hash, so that no copy inherits it', async () => {
  const secret = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: randomBytes(32).toString('base64') };
  const object = { Bucket, Key: 'own/secret' };
  const Metadata = { 'hub-hash': hash('sha256', files.weights), other: 'kept' };
  const { UploadId } = await writer.createMultipartUpload({ ...object, ...secret, Metadata });
  const { ETag } = await writer.uploadPart({ ...object, ...secret, UploadId, PartNumber: 1, Body: 'evil weights' });
  await writer.completeMultipartUpload({ ...object, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
  expect((await writer.headObject({ ...object, ...secret })).Metadata).toEqual({ other: 'kept' });
});

test('the ACL public-read-write allows no client to change a repository', async () => {
  await root.deletePublicAccessBlock({ Bucket });
  await root.putBucketAcl({ Bucket, ACL: 'public-read-write' });
  await root.putBucketPolicy({ Bucket, Policy: publicPolicy(allow('s3:GetObject', '*')) });
  const reader = await site.admin.createKey({
    name: 'reader',
    policy: JSON.stringify({ Statement: allow('s3:GetObject', '*') }),
  });
  const commit = [{ key: 'header', value: { summary: 'Mine' } }, lines.file('config', 'evil')];
  const changes = {
    '/api/models/team/model/commit/main': commit.map((line) => JSON.stringify(line)).join('\n'),
    '/api/models/team/model/tag/main': '{"tag":"v1"}',
    '/api/repos/create': '{"organization":"team","name":"new"}',
  };
  for (const [token, status] of [
    [undefined, 401],
    [tokenOf(reader), 403],
  ] as const) {
    for (const [path, body] of Object.entries(changes))
      expect((await hubRequests(site.server.endpoint, token)(path, { method: 'POST', body })).status).toBe(status);
  }
  const put = async (key: string) =>
    (await fetch(`${site.server.endpoint}/${Bucket}/${key}`, { method: 'PUT', body: '{}' })).status;
  expect([await put('dropped'), await put(repositoryKey({ ...model, isPrivate: true }))]).toEqual([200, 403]);
  expect(await hub.read()).toEqual({ commit: pinned, files });
});

test('an S3 client can neither begin nor change the upload whose parts the readers of a fetch get', async () => {
  await using upstream = await startUpstream();
  await using mirror = await TestSite.start('mirror', upstream.settings);
  const [s3, Bucket, content] = [mirror.client(), 'hub', randomBytes(2 * MiB)];
  const reader = new Reader(mirror.server.endpoint, mirror.server.credentials);
  await s3.createBucket({ Bucket });
  const Key = `models/acme/poisoned/${await upstream.add('acme/poisoned', { 'w.bin': content })}/w.bin`;
  const Metadata = { 'hub-hash': hash('sha256', content), 'hub-fetch': '1' };
  const part = { Bucket, Key, PartNumber: 1, Body: Buffer.alloc(MiB) };
  await s3.uploadPart({ ...part, UploadId: (await s3.createMultipartUpload({ Bucket, Key, Metadata })).UploadId });
  const resume = upstream.relay.stallAfter(MiB);
  try {
    const beginning = reader.download('acme/poisoned/resolve/main/w.bin', '0-99');
    expect(await beginning.digest).toBe(hash('sha256', content.subarray(0, 100)));
    const { UploadId } = (await s3.listMultipartUploads({ Bucket, Prefix: Key })).Uploads?.[0] ?? {};
    const copy = { ...part, UploadId, CopySource: `${Bucket}/models/acme/poisoned/.hub/repository.json` };
    const MultipartUpload = { Parts: [{ PartNumber: 1, ETag: 'any' }] };
    await expect(s3.uploadPart({ ...part, UploadId, Body: 'evil' })).rejects.toThrow('The hub has begun');
    await expect(s3.uploadPartCopy(copy)).rejects.toThrow('The hub has begun');
    await expect(s3.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload })).rejects.toThrow(
      'The hub has begun',
    );
  } finally {
    resume();
  }
  expect(await reader.download('acme/poisoned/resolve/main/w.bin').digest).toBe(Metadata['hub-hash']);
});

test('a .gitignore that was replaced through S3 does not make clients leave files out', async () => {
  await using hub = await startWithModel();
  const { commitOid } = (await hub.commit([lines.file('.gitignore', '*.log\n')])).body;
  const ask = async (path: string) => (await hub.send('POST', 'preupload/main', { files: [{ path, size: 5 }] })).body;
  expect(await ask('a.log')).toMatchObject({ files: [{ shouldIgnore: true }] });
  await hub.api.put(`/bucket/${revisionPrefix(model, commitOid)}.gitignore`, '*.bin\n');
  expect(await ask('a.bin')).toMatchObject({ files: [{ shouldIgnore: false }] });
});
