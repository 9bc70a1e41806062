/** Conditions on the signature see what protects a request, through whichever door it comes. */
import { hash } from 'node:crypto';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, expect, test } from 'vitest';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { allow, configPath, hubRequests, model, publicPolicy, tokenOf } from '../../features/hub/read-requests.ts';
import { storeRepository } from '../../features/hub/stored-repository.ts';
import { lines, Uploader } from '../../features/hub/uploader.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { presign, presignV2 } from '../../support/s3-signer.ts';
import { signForm, submit } from './forms/forms.ts';

const site = await TestSite.start('main');
afterAll(() => site[Symbol.asyncDispose]());
const [s3, Bucket, body] = [site.client(), 'bucket', 'content'];
const { endpoint, credentials: root } = site.server;
await s3.createBucket({ Bucket });
await storeRepository(s3, model, { 'config.json': '{}' });

async function deny(key: string, value: string): Promise<void> {
  const all = allow('s3:*', '*');
  const Policy = publicPolicy(all, { ...all, Effect: 'Deny', Condition: { StringEquals: { [key]: value } } });
  await s3.putBucketPolicy({ Bucket, Policy });
}

async function put(url: string, headers = {}): Promise<number> {
  const response = await fetch(new URL(url, endpoint), { method: 'PUT', body: Buffer.from(body), headers });
  await response.text();
  return response.status;
}

function presignedPut(headers: readonly [string, string][] = []): string {
  const request = { method: 'PUT', target: '/bucket/key', amzDate: amzDate(Date.now()) };
  const payload = headers[0]?.[1] ?? 'UNSIGNED-PAYLOAD';
  return presign(root, { ...request, payload, headers: [['host', new URL(endpoint).host], ...headers] }).target;
}

const withHash = { 'x-amz-content-sha256': hash('sha256', body) };
const expires = Math.floor(Date.now() / 1000) + 3600;

const unsignedWrites: Readonly<Record<string, () => Promise<number>>> = {
  'a presigned URL': () => put(presignedPut()),
  'a presigned URL of the SDK': async () => put(await getSignedUrl(s3, new PutObjectCommand({ Bucket, Key: 'key' }))),
  'a presigned URL in Version 2': () => put(presignV2(root, { method: 'PUT', path: '/bucket/key', expires })),
  'a form': async () => Number.parseInt((await submit(await signForm(s3))).outcome, 10),
  'an anonymous request': () => put('/bucket/key'),
  'an anonymous request with a hash': () => put('/bucket/key', withHash),
  'a commit to the hub': async () =>
    (await new Uploader(hubEndpoint(endpoint, Bucket), root).commit([lines.file('new', '1')])).status,
};

test.for(Object.entries(unsignedWrites))('a Deny of UNSIGNED-PAYLOAD stops %s', async ([, write]) => {
  await deny('s3:x-amz-content-sha256', 'UNSIGNED-PAYLOAD');
  expect(await write()).toBe(403);
  await deny('s3:x-amz-content-sha256', 'other');
  expect(await write()).toBeLessThan(300);
});

test('a Deny of UNSIGNED-PAYLOAD stops neither signed bodies, nor reads that have no payload', async () => {
  await deny('s3:x-amz-content-sha256', 'UNSIGNED-PAYLOAD');
  await s3.putObject({ Bucket, Key: 'key', Body: body });
  expect(await put(presignedPut(Object.entries(withHash)), withHash)).toBe(200);
  expect(await (await fetch(`${endpoint}/bucket/key`)).text()).toBe(body);
  const ask = hubRequests(endpoint, tokenOf(root));
  expect((await ask(configPath)).status).toBe(200);
  expect((await ask('/api/models/team/model/paths-info/main', { method: 'POST' })).status).toBe(200);
});

test('a token in a URL cannot pass for one in a header', async () => {
  await deny('s3:authType', 'REST-QUERY-STRING');
  const token = tokenOf({ ...root, scope: '/team/model' });
  expect((await hubRequests(endpoint, token)(configPath)).status).toBe(200);
  expect((await hubRequests(endpoint, 'anything')(`${configPath}?token=${token}`)).status).toBe(404);
});
