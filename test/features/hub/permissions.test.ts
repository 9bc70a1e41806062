/** Who may read what in a hub. The server has data threads where the platform supports them. */
import { readFile } from 'node:fs/promises';
import { afterAll, beforeEach, expect, test } from 'vitest';
import { revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { callSts, roleParameters } from '../../api/openid/support.ts';
import { TestSite } from '../../support/joined-sites.ts';
import {
  allow,
  configPath,
  hubRequests,
  model,
  modelFiles,
  publicPolicy,
  secretModel,
  tokenOf,
  weights,
  weightsPath,
} from './read-requests.ts';
import { storeRepository } from './stored-repository.ts';

const site = await TestSite.start('main', { threads: process.platform === 'linux' ? 2 : 0 });
afterAll(() => site[Symbol.asyncDispose]());
const [s3, Bucket] = [site.client(), 'bucket'];
const { endpoint, credentials: root } = site.server;
await s3.createBucket({ Bucket });
await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' } } as const];
await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
const commit = await storeRepository(s3, model, modelFiles);
await storeRepository(s3, secretModel, { file: 'secret' });
await storeRepository(s3, { ...model, id: 'other/model' }, { file: 'other' });
beforeEach(async () => void (await s3.deleteBucketPolicy({ Bucket })));

const [secretPath, otherPath] = ['/team/secret/resolve/main/file', '/other/model/resolve/main/file'];
const listing = { Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket' };
const policyOf = (...Statement: object[]) => JSON.stringify({ Version: '2012-10-17', Statement });
const createKey = (name: string, ...statements: object[]) =>
  site.admin.createKey({ name, policy: policyOf(...statements) });

async function statuses(token: string | undefined, ...paths: string[]): Promise<number[]> {
  return await Promise.all(paths.map(async (path) => (await hubRequests(endpoint, token)(path)).status));
}

async function listed(token?: string): Promise<string[]> {
  const { text } = await hubRequests(endpoint, token)('/api/models');
  return (JSON.parse(text) as { id: string }[]).map(({ id }) => id);
}

test('a token reads an encrypted, versioned bucket, and is valid only for that bucket', async () => {
  const ask = hubRequests(endpoint, tokenOf(root));
  expect((await ask(weightsPath)).body.equals(weights)).toBe(true);
  expect((await ask(weightsPath, { headers: { range: 'bytes=-9' } })).body).toEqual(weights.subarray(-9));
  const wrong = [makeToken(root, root.secretAccessKey, 'other'), makeToken(root, 'guess', Bucket), 'hf_copyset_x'];
  for (const token of wrong) expect(await statuses(token, configPath)).toEqual([401]);
  const asS3 = await fetch(`${endpoint}/bucket`, { headers: { authorization: `Bearer ${tokenOf(root)}` } });
  expect(asS3.ok).toBe(false);
});

test('a repository that the sender may not read looks like a missing one, but the audit log knows', async () => {
  const { accessKeyId, ...key } = await createKey('outsider', allow('s3:GetObject', 'models/other/*'));
  const ask = hubRequests(endpoint, tokenOf({ accessKeyId, ...key }));
  expect((await ask('/api/agent-harnesses')).status).toBe(404);
  const [hidden, missing] = [await ask('/api/models/team/secret'), await ask('/api/models/team/absent')];
  expect([hidden.status, hidden.text.replace('secret', 'absent')]).toEqual([missing.status, missing.text]);
  await hubRequests(endpoint, tokenOf(root))('/api/models/team/model/paths-info/main', { method: 'POST' });
  await ask('/api/models/other/model/auth-check/write');
  const audited = () => site.log.map((line) => JSON.parse(line)).filter((each) => each.operation?.startsWith('Hub'));
  await expect.poll(() => audited().length).toBeGreaterThanOrEqual(2);
  const refused = { who: accessKeyId, result: 'refused' };
  expect(audited().toSorted((left, right) => left.action.localeCompare(right.action))).toMatchObject([
    { ...refused, action: 's3:GetObject', resource: '/bucket/private/models/team/secret/.hub/repository.json' },
    { ...refused, action: 's3:PutObject', resource: '/bucket/models/other/model/.hub/repository.json' },
  ]);
});

test('a key for a prefix sees only its repositories in every route, until it is disabled', async () => {
  const ownPrefix = { ...listing, Condition: { StringLike: { 's3:prefix': 'models/other/*' } } };
  const key = await createKey('narrow', allow('s3:GetObject', 'models/other/*'), ownPrefix);
  const token = tokenOf(key);
  const routes = ['', '/revision/main', '/tree/main', '/refs', '/commits/main', '/auth-check'];
  const ask = hubRequests(endpoint, token);
  for (const [id, status] of Object.entries({ 'other/model': 200, 'team/model': 404, 'team/secret': 404 })) {
    expect(await statuses(token, ...routes.map((route) => `/api/models/${id}${route}`))).toEqual(
      routes.map(() => status),
    );
    expect((await ask(`/api/models/${id}/paths-info/main`, { method: 'POST' })).status).toBe(status);
  }
  expect(await statuses(token, otherPath, configPath, secretPath, '/team/secret/raw/main/file')).toEqual([
    200, 404, 404, 404,
  ]);
  expect(await listed(token)).toEqual(['other/model']);
  expect(await listed(tokenOf(await createKey('reader', allow('s3:GetObject', '*'))))).toEqual([]);
  expect(await listed(tokenOf(await createKey('lister', listing)))).toEqual([]);
  await site.admin.setKey({ accessKeyId: key.accessKeyId, enabled: false });
  expect(await statuses(token, otherPath)).toEqual([401]);
});

test('anonymous clients read what a policy makes public, but never a private repository', async () => {
  const paths = [configPath, secretPath, '/api/models', '/api/whoami-v2'];
  expect(await statuses(undefined, ...paths)).toEqual([404, 404, 401, 401]);
  await s3.putBucketPolicy({ Bucket, Policy: publicPolicy(allow('s3:GetObject', '*'), listing) });
  for (const token of [undefined, 'hf_ofThePublicHub'])
    expect(await statuses(token, ...paths)).toEqual([200, 404, 200, 401]);
  expect(await listed()).toEqual(['other/model', 'team/model']);
  expect(await listed(tokenOf(root))).toEqual(['other/model', 'team/model', 'team/secret']);
});

test('the policy in the guide makes only the public repositories readable, also over S3', async () => {
  const guide = await readFile(new URL('../../../docs/operating/hub.md', import.meta.url), 'utf8');
  await s3.putBucketPolicy({ Bucket, Policy: /```json\n(.*?)```/s.exec(guide)?.[1]?.replaceAll(':hub/', ':bucket/') });
  expect(await statuses(undefined, configPath)).toEqual([200]);
  expect((await fetch(`${endpoint}/bucket/private/models/team/secret/.hub/repository.json`)).status).toBe(403);
});

test('a policy can refuse a single file by its tags', async () => {
  const Tagging = { TagSet: [{ Key: 'scan', Value: 'infected' }] };
  await s3.putObjectTagging({ Bucket, Key: `${revisionPrefix(model, commit.id)}empty`, Tagging });
  const all = allow('s3:GetObject', '*');
  const deny = { ...all, Effect: 'Deny', Condition: { StringEquals: { 's3:ExistingObjectTag/scan': 'infected' } } };
  const token = tokenOf(await createKey('careful', all, deny));
  expect(await statuses(token, configPath, '/team/model/resolve/main/empty')).toEqual([200, 403]);
});

test('the token of temporary credentials has the permissions of their role, and ends with it', async () => {
  const key = await createKey('pod', listing);
  const policy = policyOf(allow('s3:GetObject', 'private/*'));
  await site.admin.createRole({ name: 'inference', policy, accessKeys: [key.accessKeyId] });
  const token = tokenOf((await callSts(endpoint, { Action: 'AssumeRole', ...roleParameters('inference') }, key)).key);
  expect(await statuses(token, secretPath, configPath, '/api/whoami-v2')).toEqual([200, 404, 200]);
  await site.admin.removeRole({ name: 'inference' });
  expect(await statuses(token, secretPath)).toEqual([401]);
});

test('only a token with a scope works in a URL, and only for its paths and its lifetime', async () => {
  const scope = '/team/model/resolve';
  const inUrl = (payload: object, path = configPath) => `${path}?token=${tokenOf({ ...root, ...payload })}`;
  const refused = [
    inUrl({}),
    inUrl({ scope }, secretPath),
    inUrl({ scope: '/team/mod' }),
    inUrl({ scope, expiresAtMs: 1 }),
  ];
  expect(await statuses(undefined, inUrl({ scope }), ...refused)).toEqual([200, 401, 401, 401, 401]);
});

test('creating and deleting a repository are audited without audit-writes', async () => {
  const ask = hubRequests(endpoint, tokenOf(root));
  const body = JSON.stringify({ organization: 'team', name: 'audited' });
  await ask('/api/repos/create', { method: 'POST', body });
  await ask('/api/repos/delete', { method: 'DELETE', body });
  const lines = () => site.log.filter((line) => line.includes('team/audited')).map((line) => JSON.parse(line));
  await expect.poll(lines).toMatchObject([
    { operation: 'HubCreateRepository', result: 'ok' },
    { operation: 'HubDeleteRepository', result: 'ok' },
  ]);
});

test('a squash that may not delete the history leaves the branch alone', async () => {
  const place = { ...model, id: 'team/squashed' };
  const { id: old } = await storeRepository(s3, place, { file: 'old' });
  const deny = { ...allow('s3:DeleteObject', `${revisionPrefix(place, old)}*`), Effect: 'Deny' };
  const ask = hubRequests(endpoint, tokenOf(await createKey('squasher', allow('s3:*', '*'), listing, deny)));
  expect((await ask('/api/models/team/squashed/super-squash/main', { method: 'POST', body: '{}' })).status).toBe(403);
  expect(JSON.parse((await ask('/api/models/team/squashed')).text).sha).toBe(old);
  await expect.poll(() => site.log.find((line) => line.includes('HubSquash'))).toContain('"result":"failed"');
});

test('a move is audited with both names', async () => {
  await storeRepository(s3, { ...model, id: 'team/before' }, { file: 'old' });
  const body = JSON.stringify({ fromRepo: 'team/before', toRepo: 'team/after', type: 'model' });
  await hubRequests(endpoint, tokenOf(root))('/api/repos/move', { method: 'POST', body });
  const line = () => site.log.findLast((each) => each.includes('HubMoveRepository'));
  await expect.poll(line).toMatch(/team\/after.*"copy_source":"[^"]*team\/before.*"ok"/);
});
