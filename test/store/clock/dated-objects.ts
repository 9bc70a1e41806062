/** A bucket whose contents a wrong date would remove. */
import { createHash } from 'node:crypto';
import { expect } from 'vitest';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { S3Client } from '../../support/client.ts';
import { versionIdIn } from './version-writer.ts';

export const waiting = { timeout: 60_000, interval: 100 };
export const bucket = 'dated';

export async function configure(client: S3Client, what: string, xml: string): Promise<void> {
  const body = Buffer.from(xml);
  const headers = [['content-md5', createHash('md5').update(body).digest('base64')]] as const;
  const answer = await client.ask({ method: 'PUT', target: `/${bucket}?${what}=`, body, headers });
  expect(answer.status, answer.body.toString()).toBe(200);
}

/** Everything expires after 30 days. Each new `id` starts a pass. */
function setRules(client: S3Client, id: string): Promise<void> {
  const actions =
    '<Expiration><Days>30</Days></Expiration>' +
    '<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>' +
    '<AbortIncompleteMultipartUpload><DaysAfterInitiation>30</DaysAfterInitiation></AbortIncompleteMultipartUpload>';
  const rule = `<Rule><ID>${id}</ID><Status>Enabled</Status><Filter></Filter>${actions}</Rule>`;
  return configure(client, 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
}

/** New versions get 60 days of compliance retention. */
export async function createDatedBucket(client: S3Client): Promise<void> {
  await client.createBucket(bucket);
  await client.enableVersioning(bucket);
  const rule = '<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>60</Days></DefaultRetention></Rule>';
  const lock = `<ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}`;
  await configure(client, 'object-lock', `<ObjectLockConfiguration>${lock}</ObjectLockConfiguration>`);
  await setRules(client, 'first');
}

/** Writes a noncurrent version, a current one and an open upload. Returns the target of the noncurrent version. */
export async function writeDated(client: S3Client, key: string): Promise<string> {
  const target = `/${bucket}/${key}`;
  const noncurrent = versionIdIn(await client.ask({ method: 'PUT', target, body: Buffer.from('old') }));
  await client.put(bucket, key, Buffer.from('new'));
  expect((await client.ask({ method: 'POST', target: `${target}?uploads=` })).status).toBe(200);
  return `${target}?versionId=${noncurrent}`;
}

export async function countDated(client: S3Client) {
  const { body } = await client.ask({ method: 'GET', target: `/${bucket}?uploads=` });
  const versions = (await client.listVersions(bucket)).filter((xml) => xml.startsWith('<Version>'));
  const uploads = body.toString().split('<Upload>').length - 1;
  return { objects: (await client.list(bucket)).length, versions: versions.length, uploads };
}

let passes = 0;

/** Resolves when a pass that began after this call has ended. */
export async function runPass(client: S3Client, status: () => Promise<StoreStatus>): Promise<void> {
  const read = async () => (await status()).lifecycle?.[0];
  await expect.poll(read, waiting).toMatchObject({ state: 'done' });
  const before = (await read())?.upToDateAtMs;
  await setRules(client, `pass ${++passes}`);
  await expect.poll(read, waiting).toSatisfy((pass) => pass?.state === 'done' && pass.upToDateAtMs !== before);
}
