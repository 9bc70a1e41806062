/** What was derived from a key or a role before it was disabled stays ended after it is enabled, at every site. */
import { createHmac } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { expect, test } from 'vitest';
import { presignTarget } from '../../../src/contracts/s3/sigv4/sign.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { policy } from '../../api/admin/remote-store.ts';
import { findText, S3Client } from '../../support/client.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { presignV2 } from '../../support/s3-signer.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const everything = policy({ Action: 's3:*', Resource: '*' });
const copyMs = 3_000;

test('sessions of roles, presigned URLs and tokens of the hub do not return with their key', async () => {
  await using network = new VirtualNetwork();
  const options = { 'trusted-proxies': ['0.0.0.0/0'] };
  const sites = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b', options })]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  const key = await a.admin.createKey({ name: 'ann', policy: everything });
  const { accessKeyId } = key;
  await a.admin.createRole({ name: 'ops', policy: everything, accessKeys: [accessKeyId] });
  await b.client.createBucket('hub');
  await sleep(copyMs);

  const switchOffAndOn = async (set: (enabled: boolean) => Promise<unknown>) => {
    const before = await derive(b, key);
    expect(await before()).toEqual({ session: true, url: true, token: true });
    await sleep(1_000);
    for (const enabled of [false, true]) await set(enabled);
    await sleep(copyMs);
    // Another change makes site b copy the keys again.
    await a.admin.createKey({ name: 'other', policy: everything });
    await sleep(copyMs);
    return await before();
  };
  const ended = { session: false, url: false, token: false };
  expect(await switchOffAndOn((enabled) => a.admin.setKey({ accessKeyId, enabled }))).toEqual(ended);
  expect(await switchOffAndOn((enabled) => (enabled ? a : b).admin.setKey({ accessKeyId, enabled }))).toEqual(ended);
  const onlySession = { session: false, url: true, token: true };
  expect(await switchOffAndOn((enabled) => a.admin.setRole({ name: 'ops', enabled }))).toEqual(onlySession);
  const withPolicy = (enabled: boolean) => a.admin.setRole({ name: 'ops', enabled, policy: everything });
  expect(await switchOffAndOn(withPolicy)).toEqual(onlySession);
});

test('forms end with their key, and so does Signature Version 2, except at the first enabling', async () => {
  await using network = new VirtualNetwork();
  const [{ admin, client, target }] = (await startSite(network, { name: 'a' })).nodes;
  const { endpoint } = target;
  await client.createBucket('hub');
  const { accessKeyId, secretAccessKey } = await admin.createKey({ name: 'ann', policy: everything, enabled: false });
  const credentials = { accessKeyId, secretAccessKey };
  const s3 = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true });
  const signForm = async () => (await createPresignedPost(s3, { Bucket: 'hub', Key: 'form' })).fields;
  const post = (fields: Record<string, string>) => {
    const body = new FormData();
    for (const [name, value] of Object.entries(fields)) body.append(name, value);
    body.append('file', new Blob(['text']));
    return fetch(`${endpoint}/hub`, { method: 'POST', body });
  };
  const endMs = Date.now() + 3_600_000;
  const conditions = [{ bucket: 'hub' }, { key: 'form' }];
  const document = btoa(JSON.stringify({ expiration: new Date(endMs), conditions }));
  const signature = createHmac('sha1', secretAccessKey).update(document).digest('base64');
  const formV2 = { key: 'form', AWSAccessKeyId: accessKeyId, policy: document, signature };
  const urlV2 =
    endpoint + presignV2(credentials, { method: 'PUT', path: '/hub/url', expires: Math.ceil(endMs / 1000) });
  const form = await signForm();
  const statusesAfter = async (...switches: boolean[]) => {
    await sleep(2_000);
    for (const enabled of switches) await admin.setKey({ accessKeyId, enabled });
    const replies = await Promise.all([post(form), post(formV2), fetch(urlV2, { method: 'PUT' })]);
    return replies.map(({ status }) => status);
  };
  expect(await statusesAfter(false, true)).toEqual([204, 204, 200]);
  expect(await statusesAfter(false, true)).toEqual([403, 403, 403]);
  expect(await (await fetch(urlV2, { method: 'PUT' })).text()).toContain('sign with Version 4');
  expect((await post(await signForm())).status).toBe(204);
});

test('enabling a parent ends Signature Version 2 only for the keys that it had by then', async () => {
  await using network = new VirtualNetwork();
  const [{ admin, client, target }] = (await startSite(network, { name: 'a' })).nodes;
  await client.createBucket('hub');
  const { accessKeyId: parent } = await admin.createKey({ name: 'ann', policy: everything });
  const older = await admin.createKey({ name: 'older', policy: everything, parent });
  for (const enabled of [false, true]) await admin.setKey({ accessKeyId: parent, enabled });
  await sleep(1_000);
  const newer = await admin.createKey({ name: 'newer', policy: everything, parent });
  const request = { method: 'PUT', path: '/hub/url', expires: Math.ceil(Date.now() / 1000) + 3_600 };
  const statusOf = async (key: AccessKey) => (await fetch(target.endpoint + presignV2(key, request), request)).status;
  expect([await statusOf(older), await statusOf(newer)]).toEqual([403, 200]);
});

/** Resolves with a function that tells which of the derived credentials work. */
async function derive({ target: { endpoint } }: SiteNode, { accessKeyId, secretAccessKey }: AccessKey) {
  using client = new S3Client({ endpoint, accessKeyId, secretAccessKey });
  const form = 'Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::000000000000:role/ops&RoleSessionName=job';
  const headers = [
    ['content-type', 'application/x-www-form-urlencoded'],
    ['x-forwarded-proto', 'https'],
  ] as const;
  const reply = String(
    (await client.ask({ method: 'POST', target: '/', service: 'sts', headers, body: Buffer.from(form) })).body,
  );
  const field = (name: string) => findText(reply, name) ?? expect.fail(reply);
  const session = { accessKeyId: field('AccessKeyId'), secretAccessKey: field('SecretAccessKey') };
  const presign = (signer: AccessKey & { sessionToken?: string }) => {
    const request = { method: 'GET', target: '/hub', headers: [['host', new URL(endpoint).host]] } as const;
    const signing = { signer: { ...signer, region: 'us-east-1' }, atMs: Date.now(), expiresSeconds: 3_600 };
    return endpoint + presignTarget(request, signing);
  };
  const url = presign({ accessKeyId, secretAccessKey });
  const variables = {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
  };
  const { out, err } = await runWithText(['hub', 'token', 'hub'], variables);
  const authorization = `Bearer ${/hf_copyset\w+/.exec(out)?.[0] ?? expect.fail(err)}`;
  return async () => ({
    session: (await fetch(presign({ ...session, sessionToken: field('SessionToken') }))).ok,
    url: (await fetch(url)).ok,
    token: (await fetch(`${endpoint}/_hf/hub/api/whoami-v2`, { headers: { authorization } })).ok,
  });
}
