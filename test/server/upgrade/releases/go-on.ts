/** Continues the work of the clients in fill.ts with this program. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { uploadFiles } from '@huggingface/hub';
import { expect } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { findText, type S3Client } from '../../../support/client.ts';
import type { Deployment } from './deployment.ts';
import { bytesOf, hubOf, type Kept, openPart, repo } from './fill.ts';
import { addPart, ask, assumeRole, complete, send } from './requests.ts';

export const waiting = { timeout: 60_000, interval: 250 };

type Step = (all: Deployment, client: S3Client, kept: Kept) => Promise<void>;

const md5Of = (body: Buffer) => createHash('md5').update(body).digest('hex');

async function codeOf(...request: Parameters<typeof ask>): Promise<string | undefined> {
  return findText((await ask(...request)).body.toString(), 'Code');
}

export async function expectContent(client: S3Client, path: string, content: Buffer): Promise<void> {
  expect(md5Of((await send(client, `GET ${path}`)).body), path).toBe(md5Of(content));
}

const uploads: Step = async (_, client, kept) => {
  const last = bytesOf(60, 4_321);
  for (const upload of kept.uploads) {
    await addPart(client, upload, 2, last);
    await complete(client, upload);
    await expectContent(client, upload.path, Buffer.concat([openPart, last]));
    await expectContent(client, `${upload.path}?partNumber=2`, last);
    expect((await send(client, `HEAD ${upload.path}`)).headers['x-amz-meta-colour']).toBe('blue');
  }
};

const versions: Step = async (_, client) => {
  const before = await client.listVersions('versions');
  const body = bytesOf(61, 100);
  for (const key of ['null-first', 'null-last', 'deleted']) {
    await client.put('versions', key, body);
    await expectContent(client, `/versions/${key}`, body);
  }
  await send(client, 'DELETE /versions/null-first?versionId=null');
  expect(await client.listVersions('versions')).toHaveLength(before.length + 2);
};

const etags: Step = async (all, client) => {
  const body = bytesOf(62, 100_000);
  expect(await client.put('plain', 'new', body)).toBe(`"${md5Of(body)}"`);
  if (all.has('etagChoice')) expect(await client.put('fast', 'new', body)).toMatch(/-1"$/);
  await client.copy('plain', 'one-part-crc32', 'copied-later');
  await expectContent(client, '/plain/copied-later', bytesOf(6, 900));
};

const keys: Step = async (all, _, kept) => {
  using writer = all.client('a', present(kept.keys.writer, 'the writer'));
  await writer.put('plain', 'twice/new', bytesOf(63, 10));
  expect(await codeOf(writer, 'PUT /plain/small', bytesOf(63, 10))).toBe('AccessDenied');
};

const roles: Step = async (all, _, kept) => {
  using reader = all.client('a', present(kept.keys.reader, 'the reader'));
  const { sessionToken = '', ...key } = await assumeRole(reader, present(kept.roleArn, 'the role'));
  using session = all.client('a', key);
  const fields = { 'x-amz-security-token': sessionToken };
  await send(session, 'GET /versions/null-last', undefined, fields);
  expect(await codeOf(session, 'GET /plain/small', undefined, fields)).toBe('AccessDenied');
};

/** The first object fits into the quota only if the stored one is not counted. */
const quotas: Step = async (_, client) => {
  expect(await codeOf(client, 'PUT /limited/second', bytesOf(64, 50_000))).toBe('QuotaExceeded');
  await client.delete('limited', 'first');
  await client.put('limited', 'second', bytesOf(64, 50_000));
};

const objectLock: Step = async (_, client) => {
  for (const key of ['held', 'retained', 'by-default']) {
    const version = (await send(client, `HEAD /locked/${key}`)).headers['x-amz-version-id'];
    expect(await codeOf(client, `DELETE /locked/${key}?versionId=${String(version)}`), key).toBe('AccessDenied');
  }
};

const encryption: Step = async (_, client) => {
  const body = bytesOf(65, 1_000);
  expect((await send(client, 'PUT /secret/new', body)).headers['x-amz-server-side-encryption']).toBe('AES256');
  await expectContent(client, '/secret/new', body);
  await client.copy('secret', 'one-part', 'copied');
  await expectContent(client, '/secret/copied', bytesOf(18, 1_000));
};

const hub: Step = async (all, _, kept) => {
  const target = hubOf(all, present(kept.hubToken, 'the token'));
  await uploadFiles({ ...target, useXet: false, files: [{ path: 'new.txt', content: new Blob(['new']) }] });
  const headers = { authorization: `Bearer ${target.accessToken}` };
  for (const [path, text] of Object.entries({ 'new.txt': 'new', 'config.json': '{"layers":2}' }))
    expect(await (await fetch(`${target.hubUrl}/${repo}/resolve/main/${path}`, { headers })).text()).toBe(text);
};

const checkpoints: Step = async (all, client) => {
  const run = 's3://runs/llama/';
  if (!all.has('commits'))
    await all.run('a', 'checkpoint', 'commit', run, '--each', 'step-{step}/', '--last-file', '.metadata');
  await client.put('runs', 'llama/step-3/weights', bytesOf(3, 200));
  await all.run('a', 'checkpoint', 'commit', `${run}step-3/`, '--step', '3');
  const { out } = await all.attempt('a', 'checkpoint', 'ls', run);
  for (const step of [1, 2, 3]) expect(out).toContain(`"step":${step},`);
  expect((await all.attempt('a', 'checkpoint', 'latest', run)).out).toContain(`${run}step-3/`);
};

/** The target deletes only what it knows to be its own copy. */
const targets: Step = async (all, client) => {
  expect(readdirSync(all.path('target'))).toContain('old');
  await client.put('copied', 'new', bytesOf(66, 100));
  await client.delete('copied', 'old');
  await expect
    .poll(() => ['old', 'new'].filter((name) => existsSync(all.path('target', name))), waiting)
    .toEqual(['new']);
};

const events: Step = async (_, client) => void (await client.put('watched', 'after', bytesOf(67, 10)));

const erasure: Step = async (_, client) => {
  await client.put('coded', 'new', bytesOf(68, 200_000));
  await expectContent(client, '/coded/new', bytesOf(68, 200_000));
};

/** The time of a lock passes only while the store runs, so call this right after the start. */
export async function expectLockKept(all: Deployment, { lock }: Kept): Promise<void> {
  if (lock === undefined) return;
  using client = all.client('a');
  const takeOver = 'POST /plain/leader?copyset-lock=&holder=second&ttl=1';
  expect(await codeOf(client, takeOver)).toBe('LockHeld');
  await send(client, `DELETE /plain/leader?copyset-lock=&token=${lock.token}`);
  expect(Number(JSON.parse((await send(client, takeOver)).body.toString()).token)).toBeGreaterThan(lock.token);
}

export async function goOn(all: Deployment, kept: Kept): Promise<void> {
  using client = all.client('a');
  for (const step of [uploads, versions, etags]) await step(all, client, kept);
  const optional = { keys, roles, quotas, objectLock, encryption, hub, checkpoints, targets, events, erasure };
  for (const ability of Object.keys(optional) as (keyof typeof optional)[])
    if (all.has(ability)) await optional[ability](all, client, kept);
}
