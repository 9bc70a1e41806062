/** Roles and STS in a group of two sites, with a real OpenID provider. Site `b` serves S3 in a data thread. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { SignJWT, UnsecuredJWT } from 'jose';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { newSigningKey, podSubject, TestProvider } from '../../support/openid-provider.ts';
import { runCommand } from '../../support/run-command.ts';
import { renewedCertificate } from '../../support/test-certificate.ts';
import { policy } from '../admin/remote-store.ts';
import { assumeWithToken, callSts, type Key, roleParameters } from './support.ts';

const running = new AsyncDisposableStack();
let a: TestSite;
let b: TestSite;
let provider: TestProvider;
const s3Policy = policy({ Action: 's3:*' });
const podTrust = ({ issuer, ca } = provider) => ({ issuer, ca, audiences: ['copyset'], subjects: [podSubject] });

beforeAll(async () => {
  provider = running.use(await TestProvider.start());
  a = running.use(await TestSite.start('a', { threads: 0, auditWrites: 'on' }));
  b = running.use(await TestSite.start('b', { threads: 1 }));
  await a.admin.createRole({ name: 'trainer', policy: s3Policy, ...podTrust() });
  await a.admit(b);
  await a.client().createBucket({ Bucket: 'runs' });
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['a', 'b'] });
});
afterAll(() => running.disposeAsync());

function clientOf({ server: { endpoint } }: TestSite, credentials?: Key): S3 {
  const client = new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, ...(credentials && { credentials }) });
  onTestFinished(() => client.destroy());
  return client;
}

const assume = (role: string, token: string, more = {}) => assumeWithToken(a.server.endpoint, role, token, more);
const assumeWithKey = (role: string, key: Key, more = {}) =>
  callSts(a.server.endpoint, { Action: 'AssumeRole', ...roleParameters(role), ...more }, key);
const whoIs = (key: Key, site = a) => callSts(site.server.endpoint, { Action: 'GetCallerIdentity' }, key);
const adminAs = async (credentials: Key) =>
  connectAdmin({ url: (await a.admin.status({})).admin as string, credentials });
const auditOf = (site: TestSite) =>
  site.log.filter((line) => line.includes('"kind":"audit"')).map((line) => JSON.parse(line) as object);

test('the JS SDK gets credentials from a replica site, whose forwarded writes name the pod at the home', async () => {
  const path = join(b.directory, '..', 'token');
  await writeFile(path, `${await provider.podToken()}\n`);
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('AWS_ACCESS_KEY_ID', undefined);
  vi.stubEnv('AWS_WEB_IDENTITY_TOKEN_FILE', path);
  vi.stubEnv('AWS_ROLE_ARN', (await a.admin.listRoles({}))[0]?.arn);
  vi.stubEnv('AWS_ENDPOINT_URL', b.server.endpoint);
  await expect.poll(() => b.admin.listBuckets({})).toHaveLength(1);
  const client = clientOf(b);
  await client.putObject({ Bucket: 'runs', Key: 'put', Body: 'one' });

  const { url, fields } = await createPresignedPost(client, { Bucket: 'runs', Key: 'form' });
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) body.set(name, value);
  body.set('file', new Blob(['two']));
  expect((await fetch(url, { method: 'POST', body })).status).toBe(204);

  const who = `role:trainer/${podSubject}`;
  for (const resource of ['/runs/put', '/runs/form'])
    await expect
      .poll(() => auditOf(a))
      .toContainEqual(expect.objectContaining({ who, resource, via_site: 'b', result: 'ok' }));
  expect(auditOf(b)).toContainEqual(
    expect.objectContaining({ who, action: 'sts:AssumeRoleWithWebIdentity', result: 'ok' }),
  );
});

test('expired, forged, unsigned and misdirected tokens are refused', async () => {
  const now = Math.floor(Date.now() / 1000);
  const claims = { iss: provider.issuer, sub: podSubject, aud: 'copyset', exp: now + 600 };
  const { kid, publicKey } = provider.key;
  const attacker = { ...newSigningKey(), kid };
  const withPublicKey = (secret: Buffer) => new SignJWT(claims).setProtectedHeader({ alg: 'HS256', kid }).sign(secret);
  const [header, , signature] = (await provider.podToken({ sub: 'another' })).split('.');
  const jwk = attacker.publicKey.export({ format: 'jwk' });
  const invalid = {
    forged: provider.podToken({}, attacker),
    'with its own key': new SignJWT(claims).setProtectedHeader({ alg: 'RS256', jwk }).sign(attacker.privateKey),
    altered: [header, Buffer.from(JSON.stringify(claims)).toString('base64url'), signature].join('.'),
    unsigned: new UnsecuredJWT(claims).encode(),
    'HMAC with the PEM key': withPublicKey(Buffer.from(publicKey.export({ type: 'spki', format: 'pem' }))),
    'HMAC with the DER key': withPublicKey(publicKey.export({ type: 'spki', format: 'der' })),
    'another audience': provider.podToken({ aud: 'kubernetes' }),
    'no audience': provider.podToken({ aud: undefined }),
    'another issuer': provider.podToken({ iss: 'https://other.example' }),
    'no expiry': provider.podToken({ exp: undefined }),
    'no subject': provider.podToken({ sub: undefined }),
    'not yet valid': provider.podToken({ nbf: now + 300 }),
    garbage: 'a.b.c',
  };
  const needRole = ['forged', 'with its own key', 'altered', 'another audience', 'no audience', 'another issuer'];
  for (const [name, token] of Object.entries(invalid)) {
    const expected = needRole.includes(name) ? '403 AccessDenied' : '400 InvalidIdentityToken';
    expect((await assume('trainer', await token)).result, name).toBe(expected);
  }
  expect((await assume('trainer', await provider.podToken({ exp: now - 60 }))).result).toBe(
    '400 ExpiredTokenException',
  );
  expect((await assume('trainer', await provider.podToken({ sub: `${podSubject}2` }))).result).toBe('403 AccessDenied');
  expect((await assume('missing', await provider.podToken())).result).toBe('403 AccessDenied');
  expect((await assume('trainer', await provider.podToken())).result).toBe('200');
});

test('a stranger gets the same refusal whether or not a role exists, and the audit log has the reason', async () => {
  await a.admin.createRole({ name: 'for-keys', policy: s3Policy });
  await a.admin.createRole({ name: 'offline', policy: s3Policy, ...podTrust(), issuer: 'https://127.0.0.1:1' });
  const stranger = { sub: 'stranger' };
  const tokens = await Promise.all([
    Promise.resolve('a.b.c'),
    provider.podToken({}, newSigningKey()),
    ...[{}, { aud: 'other' }, { exp: 1 }, { iss: 'https://127.0.0.1:1' }].map((claims) =>
      provider.podToken({ ...stranger, ...claims }),
    ),
  ]);
  for (const token of tokens) {
    const answerFor = async (role: string) => {
      const { result, field } = await assume(role, token);
      return `${result} ${field('Message')?.replace(`role/${role}`, '')}`;
    };
    const answers = await Promise.all(['missing', 'trainer', 'for-keys', 'offline'].map(answerFor));
    expect([...new Set(answers)]).toHaveLength(1);
  }
  await expect.poll(() => a.log.join()).toContain('does not trust the subject stranger');
});

test('a role trusts groups and patterns of its own issuer only, whose keys it may hold itself', async () => {
  const key = newSigningKey();
  const jwks = JSON.stringify({ keys: [{ ...key.publicKey.export({ format: 'jwk' }), kid: key.kid }] });
  const trust = { issuer: 'https://cluster.invalid', audiences: ['copyset'], jwks, groupsClaim: 'realm.roles' };
  await a.admin.createRole({ name: 'team', policy: s3Policy, ...trust, groups: ['ml'], subjects: ['pod:ml:*'] });
  const resultOf = async (claims: object, signer = key) =>
    (await assume('team', await provider.podToken({ iss: trust.issuer, ...claims }, signer))).result;
  expect(await resultOf({ sub: 'pod:ml:any' })).toBe('200');
  expect(await resultOf({ realm: { roles: ['other', 'ml'] } })).toBe('200');
  expect(await resultOf({ sub: 'pod:web:any', groups: ['ml'], realm: { roles: 'mlops' } })).toBe('403 AccessDenied');
  expect(await resultOf({ sub: 'pod:ml:any' }, provider.key)).toBe('403 AccessDenied');
  const secret = JSON.stringify({ keys: [key.privateKey.export({ format: 'jwk' })] });
  for (const change of [{ jwks: secret }, { issuer: 'http://cluster.invalid' }, { audiences: [] }])
    await expect(a.admin.setRole({ name: 'team', ...change })).rejects.toMatchObject({ code: 'request.invalid' });
  await a.admin.setRole({ name: 'team', issuer: 'https://127.0.0.1:1' });
  expect(await resultOf({ sub: 'pod:ml:any', iss: 'https://127.0.0.1:1' })).not.toBe('200');
});

test('a new key of the provider is fetched, and its failures are bounded and counted', async () => {
  await using own = await TestProvider.start();
  await a.admin.createRole({ name: 'rotating', policy: s3Policy, ...podTrust(own), ca: '' });
  const old = await own.podToken();
  const untrusted = await assume('rotating', old);
  expect([untrusted.result, untrusted.field('Message')]).toEqual([
    '400 IDPCommunicationError',
    expect.not.stringMatching(/certificate|https:/),
  ]);
  await expect.poll(() => JSON.stringify(auditOf(a))).toMatch(/cannot be fetched[^"]*certificate/);
  await a.admin.setRole({ name: 'rotating', ca: own.ca });
  expect((await assume('rotating', old)).result).toBe('200');
  own.rotate();
  const current = await own.podToken();
  await expect.poll(async () => (await assume('rotating', current)).result).toBe('200');
  expect((await assume('rotating', old)).result).toBe('403 AccessDenied');

  own.fault = (response) => Boolean(response.end(Buffer.alloc(2 ** 21)));
  await expect.poll(async () => (await assume('rotating', old)).result).toBe('400 IDPCommunicationError');
  await expect.poll(() => JSON.stringify(auditOf(a))).toMatch(/max[^"]* size/i);
  own.requests = 0;
  await Promise.all(Array.from({ length: 50 }, () => assume('rotating', old)));
  expect(own.requests).toBeLessThan(10);
  expect((await assume('rotating', current)).result).toBe('200');
  const metrics = await (await fetch(`${(await a.admin.status({})).metrics}/metrics`)).text();
  expect(metrics).toMatch(/^copyset_role_sessions_total\{(?=.*web_identity).*"failed".*\} [1-9]/m);
});

test("a server fetches its cluster's keys with its current token, which no other issuer gets", async () => {
  await using cluster = await TestProvider.start();
  await using other = await TestProvider.start();
  const iss = 'https://kubernetes.default.svc.cluster.local';
  const kubernetesAccessDir = join(a.directory, '..', 'api-access');
  await mkdir(kubernetesAccessDir);
  await writeFile(join(kubernetesAccessDir, 'ca.crt'), cluster.ca);
  const renewToken = async () => {
    const token = await cluster.podToken({ iss, sub: 'system:serviceaccount:storage:copyset' });
    await writeFile(join(kubernetesAccessDir, 'token'), token);
    cluster.fault = (response) => {
      response.req.url = response.req.url?.replace('/openid/v1', '');
      return response.req.headers.authorization !== `Bearer ${token}` && Boolean(response.writeHead(401).end());
    };
  };
  await renewToken();
  await using site = await TestSite.start('c', { threads: 1, kubernetesAccessDir, kubernetesUrl: cluster.issuer });
  const resultOf = async (role: string, token: Promise<string>) =>
    (await assumeWithToken(site.server.endpoint, role, await token)).result;
  const role = { name: 'pods', policy: s3Policy, subjects: [podSubject] };
  await expect(site.admin.createRole({ ...role, groups: ['ml'] })).rejects.toThrow('one issuer');
  await site.admin.createRole(role);
  expect(await resultOf('pods', cluster.podToken({ iss }))).toBe('200');
  expect(await resultOf('pods', cluster.podToken({ iss, aud: iss }))).toBe('403 AccessDenied');
  cluster.rotate();
  await renewToken();
  await expect.poll(() => resultOf('pods', cluster.podToken({ iss }))).toBe('200');

  other.fault = (response) => response.req.headers.authorization !== undefined && Boolean(response.destroy());
  await site.admin.createRole({ ...role, name: 'other', ...podTrust(other) });
  expect(await resultOf('other', other.podToken())).toBe('200');
});

test('a role is for the pods of one cluster, although the clusters of a group have the same issuer', async () => {
  await using production = await TestProvider.start();
  await using sandbox = await TestProvider.start({ certificate: renewedCertificate });
  // Like the default issuer, this one leads the site in the sandbox to its own API server.
  const iss = sandbox.issuer;
  const startIn = async (cluster: TestProvider, name: string) => {
    const kubernetesAccessDir = join(a.directory, '..', `access-${name}`);
    await mkdir(kubernetesAccessDir);
    await writeFile(join(kubernetesAccessDir, 'ca.crt'), cluster.ca);
    await writeFile(join(kubernetesAccessDir, 'token'), await cluster.podToken({ iss }));
    cluster.fault = ({ req }) => {
      req.url = req.url?.replace('/openid/v1', '');
      return false;
    };
    return TestSite.start(name, { threads: 0, kubernetesAccessDir, kubernetesUrl: cluster.issuer });
  };
  await using home = await startIn(production, 'home');
  await using other = await startIn(sandbox, 'other');
  await home.admin.createRole({ name: 'production', policy: s3Policy, subjects: [podSubject] });
  await home.admin.createRole({ name: 'sandbox', policy: s3Policy, ...podTrust(sandbox) });
  await home.admit(other);
  await expect.poll(() => other.admin.listRoles({})).toHaveLength(2);
  const resultOf = async ({ server }: TestSite, role: string, cluster: TestProvider) =>
    (await assumeWithToken(server.endpoint, role, await cluster.podToken({ iss }))).result;
  expect(await resultOf(home, 'production', production)).toBe('200');
  expect(await resultOf(other, 'sandbox', sandbox)).toBe('200');
  expect(await resultOf(other, 'production', sandbox)).toBe('400 IDPCommunicationError');
  expect(await resultOf(home, 'sandbox', production)).toBe('403 AccessDenied');
});

test('AssumeRole needs a trusted permanent key, and its credentials end with that key', async () => {
  const nothing = policy({ Action: 's3:ListAllMyBuckets' });
  const trusted = await a.admin.createKey({ name: 'trusted', policy: nothing });
  const child = await a.admin.createKey({ name: 'trusted', policy: nothing, parent: trusted.accessKeyId });
  await a.admin.createRole({
    name: 'ops',
    policy: s3Policy,
    accessKeys: [trusted.accessKeyId],
    maxSessionSeconds: 1000,
  });
  const { key, field } = await assumeWithKey('ops', trusted, { Policy: policy({ Action: 's3:ListBucket' }) });
  expect(Date.parse(field('Expiration')) - Date.now()).toBeLessThanOrEqual(1_000_000);
  expect((await whoIs(key)).field('Arn')).toMatch(/^arn:aws:sts::\d{12}:assumed-role\/ops\/test$/);
  expect((await whoIs(trusted)).field('Arn')).toBe(trusted.arn);
  await clientOf(a, key).listObjectsV2({ Bucket: 'runs' });
  await expect(clientOf(a, key).putObject({ Bucket: 'runs', Key: 'x', Body: '' })).rejects.toMatchObject({
    name: 'AccessDenied',
  });

  const refusals = [
    [child, {}, '403 AccessDenied'],
    [key, {}, '403 AccessDenied'],
    [{ ...trusted, secretAccessKey: 'wrong' }, {}, '403 SignatureDoesNotMatch'],
    [{ ...trusted, accessKeyId: 'UNKNOWN' }, {}, '403 InvalidClientTokenId'],
    [trusted, { DurationSeconds: '1001' }, '400 ValidationError'],
    [trusted, { DurationSeconds: '899' }, '400 ValidationError'],
    [trusted, { RoleSessionName: 'a/b' }, '400 ValidationError'],
    [trusted, { 'PolicyArns.member.1.arn': 'arn:aws:iam::aws:policy/ReadOnly' }, '400 ValidationError'],
    [trusted, { Policy: '{}' }, '400 MalformedPolicyDocument'],
    [trusted, { Policy: s3Policy + ' '.repeat(4000) }, '400 PackedPolicyTooLarge'],
    [trusted, { Action: 'GetFederationToken' }, '400 InvalidAction'],
  ] as const;
  for (const [sender, more, result] of refusals) expect((await assumeWithKey('ops', sender, more)).result).toBe(result);
  expect((await callSts(a.server.endpoint, { Action: 'GetCallerIdentity' })).result).toBe(
    '403 MissingAuthenticationToken',
  );
  await a.admin.setKey({ accessKeyId: trusted.accessKeyId, enabled: false });
  expect((await whoIs(key)).result).toBe('403 InvalidClientTokenId');
});

test('a Deny in the policy of a key, or of its parent, also keeps it from assuming a role', async () => {
  const parent = await a.admin.createKey({ name: 'office', policy: s3Policy });
  const key = await a.admin.createKey({ name: 'laptop', policy: s3Policy, parent: parent.accessKeyId });
  await a.admin.createRole({ name: 'guarded', policy: s3Policy, accessKeys: [key.accessKeyId] });
  const outside = (range: string) => ({ Action: '*', Condition: { NotIpAddress: { 'aws:SourceIp': range } } });
  const cases = [
    [key, outside('192.0.2.0/24'), '403 AccessDenied'],
    [key, outside('127.0.0.0/8'), '200'],
    [key, { Action: 'sts:AssumeRole' }, '403 AccessDenied'],
    [key, { NotAction: 'sts:AssumeRole' }, '200'],
    [key, { Action: 's3:*' }, '200'],
    [parent, { Action: '*', Condition: { DateGreaterThan: { 'aws:CurrentTime': '2020-01-01' } } }, '403 AccessDenied'],
  ] as const;
  for (const [{ accessKeyId }, denial, result] of cases) {
    await a.admin.setKey({ accessKeyId, policy: policy({ Effect: 'Deny', ...denial }) });
    expect((await assumeWithKey('guarded', key)).result, JSON.stringify(denial)).toBe(result);
  }
});

test('the holder of a token cannot choose aws:userid, and so reach the folder of another', async () => {
  const own = policy({ Action: 's3:PutObject', Resource: `arn:aws:s3:::runs/\${aws:userid}/*` });
  await a.admin.createRole({ name: 'home', policy: own, ...podTrust(), subjects: ['*'] });
  const token = await provider.podToken({ sub: 'eve', preferred_username: 'ann' });
  const { key, field } = await assume('home', token, { RoleSessionName: 'ann' });
  const put = (Key: string) => clientOf(a, key).putObject({ Bucket: 'runs', Key, Body: '' });
  await expect(put('role:home:ann/x')).rejects.toMatchObject({ name: 'AccessDenied' });
  await put('role:home:eve/x');
  expect([field('AssumedRoleId'), (await whoIs(key)).field('UserId')]).toEqual(['role:home:eve', 'role:home:eve']);
});

test('a session gains nothing through the admin API, and the audit log names its holder', async () => {
  const actions = ['admin:ReadOnly', 'admin:*Key', 'admin:*Role'];
  await a.admin.createRole({ name: 'almost', policy: policy({ Action: actions }), ...podTrust() });
  await a.admin.createRole({ name: 'admin', policy: policy({ Action: 'admin:*' }), ...podTrust() });
  const token = await provider.podToken({ email: 'ann@example.com' });
  const narrowed = (await assume('admin', token, { Policy: policy({ Action: actions }) })).key;
  for (const key of [(await assume('almost', token)).key, narrowed]) {
    const admin = await adminAs(key);
    expect((await admin.listRoles({})).length).toBeGreaterThan(0);
    const attempts = [
      () => admin.createKey({ name: 'mine', policy: s3Policy }),
      () => admin.createRole({ name: 'mine', policy: s3Policy }),
      () => admin.setRole({ name: 'almost', policy: s3Policy }),
      () => admin.removeKey({ accessKeyId: 'role:admin' }),
    ];
    for (const attempt of attempts) await expect(attempt()).rejects.toMatchObject({ code: 'access.denied' });
  }
  const admin = await adminAs((await assume('admin', token)).key);
  await admin.createKey({ name: 'allowed', policy: s3Policy });
  await expect(admin.createConsoleLink({})).rejects.toThrow('outlive');
  await expect(admin.createKey({ name: 'x', policy: s3Policy, parent: 'role:admin' })).rejects.toThrow(
    'not an access key',
  );
  expect((await admin.listKeys({})).map(({ name }) => name).join()).not.toContain('role');
  const entry = { who: 'role:admin/ann@example.com', action: 'admin:createKey', result: 'ok' };
  expect(auditOf(a)).toContainEqual(expect.objectContaining(entry));
});

test('the commands manage a role, whose sessions follow it at every site', async () => {
  const [policyFile, caFile] = [join(a.directory, '..', 'policy'), join(a.directory, '..', 'ca')];
  await writeFile(policyFile, policy({ Action: ['s3:*', 'admin:ReadOnly'] }));
  await writeFile(caFile, provider.ca);
  const role = (...args: string[]) => runCommand(['role', ...args, '--dir', a.directory]);
  const trust = ['--issuer', provider.issuer, '--issuer-ca', caFile, '--audience', 'copyset', '--subject', podSubject];
  const create = ['create', 'cli', '--policy', policyFile, ...trust, '--group', 'cn=ml,dc=example', '--group', '2 b'];
  expect((await role(...create)).last).toMatchObject({ name: 'cli', groups: ['cn=ml,dc=example', '2 b'] });
  expect((await role(...create)).err).toContain('exists already');
  const { key } = await assume('cli', await provider.podToken());
  const expectEverywhere = async (result: string, session = key) => {
    expect((await whoIs(session)).result).toBe(result);
    await expect.poll(async () => (await whoIs(session, b)).result).toBe(result);
  };
  await expectEverywhere('200');

  const environment = {
    AWS_ACCESS_KEY_ID: key.accessKeyId,
    AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
    AWS_SESSION_TOKEN: key.sessionToken,
  };
  const adminUrl = (await a.admin.status({})).admin as string;
  expect(await runCommand(['role', 'ls', '--admin-url', adminUrl], environment)).toMatchObject({ code: 0 });
  expect(
    await runCommand(['cp', policyFile, 's3://runs/cli', '--endpoint', a.server.endpoint], environment),
  ).toMatchObject({ code: 0 });

  expect((await role('set', 'cli', '--group', '', '--max-session', '1h')).last).toMatchObject({
    groups: [],
    subjects: [podSubject],
    maxSessionSeconds: 3600,
  });
  await expectEverywhere('200');
  await role('set', 'cli', '--disable');
  await expectEverywhere('403 InvalidClientTokenId');
  await role('set', 'cli', '--enable');
  const { key: later } = await assume('cli', await provider.podToken());
  await expectEverywhere('200', later);
  expect((await whoIs(key, b)).result).toMatch(/^40[03] Invalid/);
  await role('set', 'cli', '--end-sessions');
  await expectEverywhere('403 InvalidClientTokenId', later);
  await role('set', 'cli', '--issuer-ca', 'none');
  expect((await assume('cli', await provider.podToken())).result).toBe('400 IDPCommunicationError');
  await role('rm', 'cli');
  expect((await role('ls')).lines.map(({ name }) => name)).not.toContain('cli');
});

test('a backup restores roles, and a site with another role of the same name cannot join', async () => {
  await using c = await TestSite.start('c', { threads: 0 });
  const location = { url: join(c.directory, '..', 'backups'), secret: 's'.repeat(32) };
  await mkdir(location.url);
  expect((await Array.fromAsync(a.admin.createBackup(location))).at(-1)).toMatchObject({ state: 'done' });
  await c.admin.createRole({ name: 'trainer', policy: s3Policy });
  await expect(a.admit(c)).rejects.toThrow('have a role trainer');
  await c.admin.removeRole({ name: 'trainer' });
  expect((await Array.fromAsync(c.admin.restoreBackup(location))).at(-1)).toMatchObject({ state: 'done' });
  expect((await assumeWithToken(c.server.endpoint, 'trainer', await provider.podToken())).result).toBe('200');
});
