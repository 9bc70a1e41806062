/** Fills a store with everything that its release has. go-on.ts relies on this content, so only add to it. */
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { createBranch, createRepo, uploadFiles } from '@huggingface/hub';
import { MiB } from '../../../../src/base/units.ts';
import type { S3Client } from '../../../support/client.ts';
import { until } from '../../../support/until.ts';
import { patternOf } from '../small-store.ts';
import type { Deployment, Key } from './deployment.ts';
import { hasDataSets, isBefore } from './releases.ts';
import { addPart, ask, begin, type Credentials, complete, digestOf, send, type Upload } from './requests.ts';

/** What the clients of a store remember. */
export type Kept = {
  keys: Record<string, Credentials>;
  uploads: Upload[];
  roleArn?: string;
  hubToken?: string;
  samplesToken?: string;
  lock?: { readonly token: number };
};

export const bytesOf = (seed: number, bytes: number): Buffer => patternOf({ seed, bytes });
/** The part that each open upload has. */
export const openPart = bytesOf(40, 5 * MiB + 3);
export const repo = 'team/model';

const customerKey = Buffer.alloc(32, 7);
/** The headers of every request for the object `/secret/customer`. */
export const customerFields = {
  'x-amz-server-side-encryption-customer-algorithm': 'AES256',
  'x-amz-server-side-encryption-customer-key': customerKey.toString('base64'),
  'x-amz-server-side-encryption-customer-key-md5': digestOf('md5', customerKey),
};

const described = {
  'content-type': 'text/x-example',
  'cache-control': 'max-age=60',
  'content-disposition': 'attachment; filename="a.txt"',
  'content-language': 'de',
  'x-amz-meta-colour': 'blue',
  'x-amz-tagging': 'team=vision&stage=raw',
};

const versioning = (state: string) => `<VersioningConfiguration><Status>${state}</Status></VersioningConfiguration>`;
const tagging = (value: string) =>
  `<Tagging><TagSet><Tag><Key>owner</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
const policyOf = (...Statement: readonly object[]) => JSON.stringify({ Version: '2012-10-17', Statement });
const allow = (Action: string, path: string) => ({ Effect: 'Allow', Action, Resource: `arn:aws:s3:::${path}` });
/** Early releases accepted a repeated key, and used its last value. */
const withRepeatedKey = (policy: string) => policy.replace('"Resource":', '"Resource":"arn:aws:s3:::plain/small",$&');

type Step = (all: Deployment, client: S3Client, kept: Kept) => Promise<void>;

const objects: Step = async (all, client) => {
  await all.run('a', 'bucket', 'create', 'plain', '--block-bytes', '1MiB');
  await send(client, 'PUT /plain/empty', bytesOf(1, 0));
  await send(client, 'PUT /plain/small', bytesOf(2, 300), described);
  await send(client, 'PUT /plain/caf%C3%A9/a%20b', bytesOf(3, 10));
  for (const key of ['public/file', 'twice/file', 'tmp/file', 'deleted'])
    await client.put('plain', key, bytesOf(4, 50));
  await client.delete('plain', 'deleted');
  await client.copy('plain', 'small', 'copied');
  for (const kind of ['crc32', 'sha1', 'sha256'] as const) {
    const body = bytesOf(5, 700);
    await send(client, `PUT /plain/${kind}`, body, { [`x-amz-checksum-${kind}`]: digestOf(kind, body) });
  }
  for (const kind of [undefined, 'crc32', 'sha256'] as const) {
    const upload = await begin(client, `/plain/one-part-${kind ?? 'bare'}`, kind, described);
    await addPart(client, upload, 1, bytesOf(6, 900));
    await complete(client, upload);
  }
};

const versions: Step = async (_, client) => {
  await client.createBucket('versions');
  await client.put('versions', 'null-first', bytesOf(10, 100));
  await client.enableVersioning('versions');
  for (const seed of [11, 12])
    for (const key of ['null-first', 'null-last', 'deleted']) await client.put('versions', key, bytesOf(seed, seed));
  await client.delete('versions', 'deleted');
  await send(client, 'PUT /versions/null-first?tagging=&versionId=null', tagging('old'));
  await send(client, 'PUT /versions?versioning=', versioning('Suspended'));
  await client.put('versions', 'null-last', bytesOf(13, 100));
  await client.delete('versions', 'null-marker');
  await client.enableVersioning('versions');
};

const settings: Step = async (all, client) => {
  await send(client, 'PUT /plain?tagging=', tagging('ann'));
  const origin = '<AllowedOrigin>https://example.com</AllowedOrigin><AllowedMethod>GET</AllowedMethod>';
  const cors = `<CORSRule>${origin}<ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>`;
  await send(client, 'PUT /plain?cors=', `<CORSConfiguration>${cors}</CORSConfiguration>`);
  const policy = policyOf(
    ...['twice', 'public'].map((folder) => ({ ...allow('s3:GetObject', `plain/${folder}/*`), Principal: '*' })),
  );
  if ((await ask(client, 'PUT /plain?policy=', withRepeatedKey(policy))).status >= 300)
    await send(client, 'PUT /plain?policy=', policy);
  if (all.has('acls')) {
    await client.createBucket('shared');
    const ownership = '<Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>';
    await send(client, 'PUT /shared?ownershipControls=', `<OwnershipControls>${ownership}</OwnershipControls>`);
    await send(client, 'DELETE /shared?publicAccessBlock=');
    await send(client, 'PUT /shared?acl=', undefined, { 'x-amz-acl': 'public-read' });
    await send(client, 'PUT /shared/open', bytesOf(14, 20), { 'x-amz-acl': 'public-read' });
    await client.put('shared', 'closed', bytesOf(15, 20));
    const block = '<BlockPublicPolicy>true</BlockPublicPolicy>';
    const document = `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`;
    await send(client, 'PUT /versions?publicAccessBlock=', document);
  }
  if (all.has('lifecycle')) {
    const expiry = '<Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>30000</Days></Expiration>';
    const rule = `<Rule><ID>tidy</ID><Status>Enabled</Status>${expiry}</Rule>`;
    await send(client, 'PUT /plain?lifecycle=', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
  }
  if (all.has('etagChoice')) await all.run('a', 'bucket', 'create', 'fast', '--md5-etags', 'off');
};

const keys: Step = async (all, _, kept) => {
  const reading = policyOf(allow('s3:GetObject', 'plain/*'), allow('s3:ListBucket', 'plain'));
  const create = async (name: string, policy: string, ...flags: readonly string[]) => {
    const file = await all.write(`policies/${name}`, policy);
    const { accessKeyId, secretAccessKey } = await all.run<Key>('a', 'key', 'create', name, '--policy', file, ...flags);
    kept.keys[name] = { accessKeyId, secretAccessKey };
    return accessKeyId;
  };
  const limits = all.has('limits') ? ['--max-requests', '5000', '--max-read', '200MiB', '--max-write', '100MiB'] : [];
  const reader = await create('reader', reading, ...limits);
  await create('child', policyOf(allow('s3:*', 'plain/small')), '--parent', reader);
  const writing = policyOf(allow('s3:*', 'plain/twice/*'));
  await create('writer', withRepeatedKey(writing)).catch(() => create('writer', writing));
  const disabled = await create('disabled', reading);
  await all.run('a', 'key', ...(isBefore(all.release, 'dfbf5e47') ? ['disable'] : ['set', '--disable']), disabled);
  if (!all.has('roles')) return;
  const role = ['--policy', await all.write('policies/role', policyOf(allow('s3:GetObject', 'versions/*')))];
  kept.roleArn = (
    await all.run<{ arn: string }>('a', 'role', 'create', 'job', ...role, '--key', reader, ...limits)
  ).arn;
};

const quotas: Step = async (all, client) => {
  await client.createBucket('limited');
  await all.run('a', 'bucket', 'quota', 'limited', '64KiB');
  await client.put('limited', 'first', bytesOf(16, 20_000));
};

const objectLock: Step = async (_, client) => {
  await send(client, 'PUT /locked', undefined, { 'x-amz-bucket-object-lock-enabled': 'true' });
  const body = bytesOf(17, 100);
  const digest = { 'content-md5': digestOf('md5', body) };
  await send(client, 'PUT /locked/held', body, { ...digest, 'x-amz-object-lock-legal-hold': 'ON' });
  await send(client, 'PUT /locked/retained', body, {
    ...digest,
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '2110-01-01T00:00:00Z',
  });
  const rule = '<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>90</Years></DefaultRetention></Rule>';
  const enabled = '<ObjectLockEnabled>Enabled</ObjectLockEnabled>';
  const document = `<ObjectLockConfiguration>${enabled}${rule}</ObjectLockConfiguration>`;
  await send(client, 'PUT /locked?object-lock=', document);
  await send(client, 'PUT /locked/by-default', body, digest);
};

const encryption: Step = async (all, client) => {
  await all.run(
    'a',
    'encryption',
    all.release === '28558e9f' ? 'add-key' : 'create-key',
    'payroll',
    ...masterKeyOf(all),
  );
  await client.createBucket('secret');
  const byDefault = '<SSEAlgorithm>AES256</SSEAlgorithm>';
  const rule = `<Rule><ApplyServerSideEncryptionByDefault>${byDefault}</ApplyServerSideEncryptionByDefault></Rule>`;
  const document = `<ServerSideEncryptionConfiguration>${rule}</ServerSideEncryptionConfiguration>`;
  await send(client, 'PUT /secret?encryption=', document);
  const body = bytesOf(18, 1_000);
  await send(client, 'PUT /secret/by-default', body, { 'x-amz-checksum-crc32': digestOf('crc32', body) });
  await send(client, 'PUT /secret/customer', body, customerFields);
  const named = { 'x-amz-server-side-encryption': 'aws:kms', 'x-amz-server-side-encryption-aws-kms-key-id': 'payroll' };
  await send(client, 'PUT /secret/named', body, named);
  const upload = await begin(client, '/secret/one-part', 'crc32');
  await addPart(client, upload, 1, body);
  await complete(client, upload);
};

export function masterKeyOf(all: Deployment): string[] {
  return ['--master-key-file', all.path('master-key')];
}

export function hubOf(all: Deployment, accessToken: string) {
  return { hubUrl: `${all.endpoint('a')}/_hf/hub`, accessToken, repo };
}

const hub: Step = async (all, client, kept) => {
  await client.createBucket('hub');
  kept.hubToken = (await all.run<{ token: string }>('a', 'hub', 'token', 'hub')).token;
  const target = hubOf(all, kept.hubToken);
  const upload = (path: string, content: Buffer | string) =>
    uploadFiles({ ...target, useXet: false, files: [{ path, content: new Blob([Buffer.from(content)]) }] });
  await createRepo(target);
  await upload('config.json', '{"layers":1}');
  await createBranch({ ...target, branch: 'first' });
  await upload('config.json', '{"layers":2}');
  await upload('model.safetensors', safetensorsOf(1_000));
};

/** A file with two tensors of this size. */
function safetensorsOf(bytes: number): Buffer {
  const tensor = (at: number) => ({ dtype: 'U8', shape: [bytes], data_offsets: [at * bytes, (at + 1) * bytes] });
  const header = Buffer.from(JSON.stringify({ first: tensor(0), second: tensor(1) }));
  const length = Buffer.alloc(8);
  length.writeUInt32LE(header.byteLength);
  return Buffer.concat([length, header, bytesOf(19, 2 * bytes)]);
}

const checkpoints: Step = async (all, client) => {
  await client.createBucket('runs');
  const rule = all.has('commits') ? ['s3://runs/*/'] : ['s3://runs/*/step-{step}/', '--last-file', '.metadata'];
  await all.run('a', 'checkpoint', 'rule', ...rule, '--keep', '2', '--every', '1000', '--yes');
  for (const step of [1, 2]) {
    for (const file of ['weights', '.metadata'])
      await client.put('runs', `llama/step-${step}/${file}`, bytesOf(step, 99));
    if (all.has('commits'))
      await all.run('a', 'checkpoint', 'commit', `s3://runs/llama/step-${step}/`, '--step', `${step}`);
  }
};

const targets: Step = async (all, client) => {
  await client.createBucket('copied');
  await mkdir(all.path('target'));
  await all.run('a', 'target', 'add', 'nas', 's3://copied', all.path('target'), '--delete', '--bandwidth', '50MiB');
  await client.put('copied', 'old', bytesOf(20, 100));
  await until('the copy at the target', () => existsSync(all.path('target', 'old')), { withinMs: 60_000 });
};

/** Nobody listens at the webhook yet, so the event waits. */
const events: Step = async (_, client) => {
  await client.createBucket('watched');
  const queue = '<Id>new</Id><Queue>arn:aws:sqs:::webhook/indexer</Queue><Event>s3:ObjectCreated:*</Event>';
  const rule = `<QueueConfiguration>${queue}</QueueConfiguration>`;
  const document = `<NotificationConfiguration>${rule}</NotificationConfiguration>`;
  await send(client, 'PUT /watched?notification=', document);
  await client.put('watched', 'before', bytesOf(21, 10));
};

const erasure: Step = async (all, client) => {
  await all.run('a', 'bucket', 'create', 'coded', '--erasure', '3+3');
  await client.put('coded', 'small', bytesOf(22, 1_000));
};

/** The repository has so many files that its commits store only their changes. */
const dataSets: Step = async (all, client, kept) => {
  await all.run('a', 'bucket', 'fork', 's3://plain/public/', 'frozen', '--read-only');
  await client.put('runs', 'trained/step-1/weights', bytesOf(23, 99));
  const provenance = ['--data', 's3://frozen', '--note', 'loss=1.93'];
  await all.run('a', 'checkpoint', 'commit', 's3://runs/trained/step-1/', '--step', '1', ...provenance);
  await client.createBucket('samples');
  kept.samplesToken = (await all.run<{ token: string }>('a', 'hub', 'token', 'samples')).token;
  const target = { hubUrl: `${all.endpoint('a')}/_hf/samples`, accessToken: kept.samplesToken, repo };
  const upload = (paths: readonly string[]) =>
    uploadFiles({ ...target, useXet: false, files: paths.map((path) => ({ path, content: new Blob(['sample']) })) });
  await createRepo(target);
  await upload(Array.from({ length: 501 }, (_, at) => `many/${at}`));
  await upload(['later']);
};

/** Writes everything but the large objects. */
export async function fill(all: Deployment): Promise<Kept> {
  const kept: Kept = { keys: {}, uploads: [] };
  using client = all.client('a');
  for (const step of [objects, versions, settings]) await step(all, client, kept);
  const optional = { keys, quotas, objectLock, encryption, hub, checkpoints, targets, events, erasure };
  for (const ability of Object.keys(optional) as (keyof typeof optional)[])
    if (all.has(ability)) await optional[ability](all, client, kept);
  if (hasDataSets(all.release)) await dataSets(all, client, kept);
  return kept;
}

/** Writes uneven parts, an object with a manifest, and open uploads. They compress well, but not in a backup. */
export async function fillLarge(all: Deployment, kept: Kept): Promise<void> {
  using client = all.client('a');
  const uneven = [bytesOf(30, 5 * MiB + 1), bytesOf(31, 6 * MiB + 77), bytesOf(32, 1_234)];
  const shapes = [
    { key: 'uneven', parts: uneven },
    { key: 'uneven-sha256', parts: uneven, checksum: 'sha256' },
    { key: 'whole-crc32', parts: uneven.slice(1), checksum: 'crc32', fields: { 'x-amz-checksum-type': 'FULL_OBJECT' } },
    { key: 'manifest', parts: [...Array(3).fill(bytesOf(33, 6 * MiB)), bytesOf(34, 5)], checksum: 'crc32' },
  ] as const;
  for (const shape of shapes) {
    const checksum = 'checksum' in shape ? shape.checksum : undefined;
    const upload = await begin(client, `/plain/${shape.key}`, checksum, 'fields' in shape ? shape.fields : {});
    // Only uploads without checksums may skip numbers.
    for (const [at, part] of shape.parts.entries()) await addPart(client, upload, 1 + at * (checksum ? 1 : 2), part);
    await complete(client, upload);
  }
  await client.copy('plain', 'uneven', 'uneven-copied');
  await client.put('plain', 'model.safetensors', safetensorsOf(1.5 * MiB));
  if (all.has('etagChoice')) await client.put('fast', 'large', bytesOf(35, 100_000));
  if (all.has('erasure')) await client.put('coded', 'large', bytesOf(36, 300_000));
  for (const checksum of [undefined, 'sha256'] as const) {
    const upload = await begin(client, `/plain/open-${checksum ?? 'bare'}`, checksum, described);
    await addPart(client, upload, 1, openPart);
    kept.uploads.push(upload);
  }
}

/** A lock lasts a minute at most, so it is taken last. */
export async function takeLock(all: Deployment, kept: Kept): Promise<void> {
  using client = all.client('a');
  const { body } = await send(client, 'POST /plain/leader?copyset-lock=&holder=first&ttl=60');
  kept.lock = { token: Number(JSON.parse(body.toString()).token) };
}
