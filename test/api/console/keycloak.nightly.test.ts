/** These tests set up a real Keycloak as docs/operating/single-sign-on.md says. Other settings keep their defaults. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeProtectedHeader } from 'jose';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { consolePaths } from '../../../src/contracts/admin/console-contract.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { installKeycloak, type RunningKeycloak, startKeycloak } from '../../../tools/engines/keycloak.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runHere } from '../../support/run-command.ts';
import { assumeWithToken } from '../openid/support.ts';
import { pythonTool } from '../s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../s3/stock-clients/support/presence.ts';
import { noBrowser, useBrowser, type Visit } from './browser.ts';

const [password, secret] = ['a password', 'a secret'];
const person = (username: string, more: object) => ({
  username,
  enabled: true,
  email: `${username}@example.com`,
  firstName: username,
  lastName: 'Example',
  credentials: [{ type: 'password', value: password }],
  ...more,
});
/** Keycloak's form for a new mapper has these switches on. */
const inAllTokens = { 'id.token.claim': 'true', 'access.token.claim': 'true', 'userinfo.token.claim': 'true' };
const mapper = (type: string, config: object) => ({
  name: type,
  protocol: 'openid-connect',
  protocolMapper: `oidc-${type}-mapper`,
  config: { ...inAllTokens, ...config },
});
const groupsMapper = mapper('group-membership', { 'claim.name': 'groups', 'full.path': 'true' });
const realmFor = (consoleUrl: string) => ({
  realm: 'acme',
  enabled: true,
  roles: { realm: [{ name: 'auditor' }] },
  groups: [{ name: 'storage-admins' }, { name: 'sales', subGroups: [{ name: 'storage-admins' }] }],
  users: [
    person('ann', { groups: ['/storage-admins'], emailVerified: true }),
    person('bob', { groups: ['/sales/storage-admins'] }),
    person('eve', { realmRoles: ['auditor'] }),
  ],
  clients: [
    {
      id: 'copyset',
      clientId: 'copyset',
      secret,
      redirectUris: [consoleUrl + consolePaths.signOnCallback],
      protocolMappers: [groupsMapper],
    },
    { id: 'pipeline', clientId: 'pipeline', secret, serviceAccountsEnabled: true },
  ],
});

const tools = noBrowser
  ? { missing: 'Chromium is not in PATH' }
  : { ...(await installKeycloak()), ...(await pythonTool('awscli')) };

describeClient<{ folder: string; python: string }>('Keycloak', tools, ({ folder, python }) => {
  const browser = useBrowser();
  const running = new AsyncDisposableStack();
  let keycloak: RunningKeycloak;
  let site: TestSite;

  beforeAll(async () => {
    keycloak = running.use(await startKeycloak(folder));
    const adminListen = `127.0.0.1:${await freePort()}`;
    await keycloak.admin('POST', '', realmFor(`http://${adminListen}`));
    const oidcClientSecretFile = join(keycloak.caFile, '..', 'secret');
    await writeFile(oidcClientSecretFile, secret);
    const provider = { oidcIssuer: `${keycloak.url}/realms/acme`, oidcCa: keycloak.caFile };
    site = running.use(
      await TestSite.start('a', { adminListen, ...provider, oidcClientId: 'copyset', oidcClientSecretFile }),
    );
    await createRole('admins --admin full --group /storage-admins');
    const { id } = await keycloak.admin<{ id: string }>('GET', '/acme/clients/pipeline/service-account-user');
    await createRole(`pipeline --admin read-only --subject ${id} --audience pipeline`);
  }, 300_000);
  afterAll(() => running.disposeAsync());

  async function createRole(words: string): Promise<void> {
    expect(await runHere('role', 'create', ...words.split(' '), '--dir', site.directory)).toMatchObject({ code: 0 });
  }

  const begin = ({ page }: Visit) => page.getByRole('link', { name: 'Continue with single sign-on' }).click();
  const sessionOf = async ({ page }: Visit) => (await page.request.get(consolePaths.session)).json();
  const reasons = () => site.log.map((line) => JSON.parse(line).reason).join('\n');
  const pipelineTokens = () =>
    keycloak.tokens('acme', {
      grant_type: 'client_credentials',
      scope: 'openid',
      client_id: 'pipeline',
      client_secret: secret,
    });
  const assume = (token: string, role = 'pipeline') => assumeWithToken(site.server.endpoint, role, token);

  async function enter({ page, origin }: Visit, user: string): Promise<void> {
    await page.locator('#username').fill(user);
    await page.locator('#password').fill(password);
    await page.getByRole('button', { name: 'Sign In' }).click();
    await page.waitForURL(`${origin}/**`);
  }

  async function signIn(user: string): Promise<Visit> {
    const visit = await browser.open(site.admin, undefined);
    await begin(visit);
    await enter(visit, user);
    return visit;
  }

  test('a group gives its role, and after signing out, one click does not sign the same person in again', async () => {
    await using visit = await signIn('ann');
    expect(await sessionOf(visit)).toMatchObject({ name: 'ann@example.com', isAdministrator: true });
    await visit.page.getByRole('button', { name: 'Sign out' }).click();
    await begin(visit);
    expect(visit.page.url()).toContain(keycloak.url);
    await visit.page.locator('#password').waitFor();
    expect(await sessionOf(visit)).toMatchObject({ isSignedIn: false });
  });

  test('a subgroup of the same name gives no role, and its member can change to another account', async () => {
    await using visit = await signIn('bob');
    expect(await visit.page.getByRole('alert').textContent()).toContain('no role');
    await expect.poll(reasons).toContain('["/sales/storage-admins"]');
    await begin(visit);
    expect(visit.page.url()).toContain(keycloak.url);
    await visit.page.locator('#reset-login').click();
    await enter(visit, 'ann');
    expect(await sessionOf(visit)).toMatchObject({ name: 'ann@example.com' });
  });

  test('roles of the realm need a mapper, and the audit log says that their claim is missing', async () => {
    await createRole('auditors --admin read-only --group auditor --groups-claim realm_access.roles');
    await using refused = await signIn('eve');
    expect(await sessionOf(refused)).toMatchObject({ isSignedIn: false });
    expect(reasons()).toContain('the provider has sent no claim realm_access.roles');
    const roles = mapper('usermodel-realm-role', { 'claim.name': 'realm_access.roles', multivalued: 'true' });
    await keycloak.admin('POST', '/acme/clients/copyset/protocol-mappers/models', roles);
    await using visit = await signIn('eve');
    expect(await sessionOf(visit)).toMatchObject({ name: 'eve', isAdministrator: false });
  });

  test("a client's ID token gives credentials to the AWS CLI and to our commands", async () => {
    const { id_token: token, access_token: forOthers } = await pipelineTokens();
    const { result, key } = await assume(token);
    expect(result).toBe('200');
    expect((await assume(forOthers)).result).toBe('403 AccessDenied');
    expect((await assume(token, 'admins')).result).toBe('403 AccessDenied');
    const listed = await runCommand(['bucket', 'ls', '--admin-url', String((await site.admin.status({})).admin)], {
      AWS_ACCESS_KEY_ID: key.accessKeyId,
      AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
      AWS_SESSION_TOKEN: key.sessionToken,
    });
    expect(listed.code, listed.err).toBe(0);

    const path = join(site.directory, '..', 'token');
    await writeFile(path, token);
    const caller = await output(python, ['-m', 'awscli', 'sts', 'get-caller-identity', '--region', 'us-east-1'], {
      HOME: '/nonexistent',
      AWS_ENDPOINT_URL: site.server.endpoint,
      AWS_ROLE_ARN: 'arn:aws:iam::000000000000:role/pipeline',
      AWS_WEB_IDENTITY_TOKEN_FILE: path,
    });
    expect(caller).toContain(':assumed-role/pipeline/');
  });

  test('people and programs get in right after the signing key is replaced, and the old key is refused', async () => {
    await using before = await signIn('ann');
    const { id_token: old } = await pipelineTokens();
    await assume(old);
    const [first] = await keycloak.admin<{ id: string }[]>('GET', '/acme/components?name=rsa-generated');
    await keycloak.admin('POST', '/acme/components', {
      ...first,
      id: undefined,
      name: 'next',
      config: { priority: ['200'] },
    });
    await keycloak.admin('DELETE', `/acme/components/${first?.id}`);

    await using after = await signIn('ann');
    for (const visit of [before, after]) expect(await sessionOf(visit), reasons()).toMatchObject({ isSignedIn: true });
    const { id_token: current } = await pipelineTokens();
    expect(decodeProtectedHeader(current).kid).not.toBe(decodeProtectedHeader(old).kid);
    await expect.poll(async () => (await assume(current)).result).toBe('200');
    expect((await assume(old)).result).toBe('403 AccessDenied');
  });
});
