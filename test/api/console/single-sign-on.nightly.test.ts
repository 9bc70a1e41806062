/** People sign in to the console through a real OpenID provider, in a real browser. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consolePaths } from '../../../src/contracts/admin/console-contract.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { TestProvider } from '../../support/openid-provider.ts';
import { policy } from '../admin/remote-store.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from './browser.ts';

const manyGroups = Array.from({ length: 500 }, (_, at) => `a-group-without-a-role-${at}`);
const people = {
  ann: { email: 'ann@example.com', groups: ['readers', 'writers', 'former', ...manyGroups] },
  bob: { email: 'bob@example.com', groups: ['sales'] },
};

describe.skipIf(noBrowser)(`single sign-on${needsBrowser}`, () => {
  const browser = useBrowser();
  const running = new AsyncDisposableStack();
  let provider: TestProvider;
  let site: TestSite;

  beforeAll(async () => {
    // The provider is `localhost`, so the browser treats the two as different sites.
    const adminListen = `127.0.0.1:${await freePort()}`;
    const redirect_uris = [`http://${adminListen}${consolePaths.signOnCallback}`];
    const clients = [{ client_id: 'console', client_secret: 'a secret', redirect_uris }];
    provider = running.use(await TestProvider.start({ clients, people }));
    const folder = running.adopt(await mkdtemp(join(tmpdir(), 'copyset-sso-')), (path) =>
      rm(path, { recursive: true }),
    );
    const files = { oidcCa: join(folder, 'ca'), oidcClientSecretFile: join(folder, 'secret') };
    await Promise.all([writeFile(files.oidcCa, provider.ca), writeFile(files.oidcClientSecretFile, 'a secret\n')]);
    site = running.use(
      await TestSite.start('a', {
        adminListen,
        oidcIssuer: provider.issuer,
        oidcClientId: 'console',
        ...files,
        auditWrites: 'on',
      }),
    );
    await site.client().createBucket({ Bucket: 'models' });
    const create = (name: string, Action: string[], trust: object) =>
      site.admin.createRole({ name, policy: policy({ Action }), ...trust });
    await create('read', ['s3:Get*', 's3:List*', 'admin:ReadOnly'], { groups: ['readers'] });
    await create('write', ['s3:PutObject'], { groups: ['writers'] });
    await create('disabled', ['s3:*'], { groups: ['former'] });
    await site.admin.setRole({ name: 'disabled', enabled: false });
    await create('other-issuer', ['s3:*'], {
      subjects: ['*'],
      issuer: 'https://other.example',
      audiences: ['console'],
    });
    await create('other-audience', ['s3:*'], { subjects: ['*'], audiences: ['other'] });
  });
  afterAll(() => running.disposeAsync());

  const begin = ({ page }: Visit) => page.getByRole('link', { name: 'Continue with single sign-on' }).click();
  const alertOf = ({ page }: Visit) => page.getByRole('alert').textContent();
  const sessionOf = async ({ page }: Visit) => (await page.request.get(consolePaths.session)).json();
  const audit = () => site.log.map((line) => JSON.parse(line) as object);

  async function enter({ page, origin }: Visit, user: string): Promise<void> {
    await page.getByLabel('User').fill(user);
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.waitForURL(`${origin}/**`);
  }

  test('a person gets the roles of all her groups, returns to her page, and is named in the audit log', async () => {
    await using visit = await browser.open(site.admin, undefined, '/objects/models?prefix=a');
    await begin(visit);
    await enter(visit, 'ann');
    await visit.page.getByText('ann@example.com').first().waitFor();
    expect(visit.page.url()).toBe(`${visit.origin}/objects/models?prefix=a`);
    const statusOf = (method: string) =>
      visit.page.evaluate(async (init) => (await fetch('/s3?target=/models/a', init)).status, { method });
    expect([await statusOf('PUT'), await statusOf('GET'), await statusOf('DELETE')]).toEqual([200, 200, 403]);
    expect((await site.client().listObjectsV2({ Bucket: 'models' })).KeyCount).toBe(1);
    for (const action of ['console:signIn', 's3:PutObject', 's3:DeleteObject'])
      await expect
        .poll(audit)
        .toContainEqual(expect.objectContaining({ who: 'role:read,write/ann@example.com', action }));

    await site.admin.setRole({ name: 'write', endSessions: true });
    expect(await sessionOf(visit)).toEqual({ isSignedIn: false, hasSingleSignOn: true, ended: 'revoked' });
  });

  test('a person without a role, and one whom the provider refuses, are told why', async () => {
    await using visit = await browser.open(site.admin, undefined);
    await begin(visit);
    await enter(visit, '');
    expect(await alertOf(visit)).toContain('did not confirm');
    await begin(visit);
    await enter(visit, 'bob');
    expect(await alertOf(visit)).toContain('no role');
    await visit.review('sign-in-without-role');
    expect(await sessionOf(visit)).toMatchObject({ isSignedIn: false });
    const entry = { who: 'bob@example.com', result: 'refused', reason: expect.stringContaining('sales') };
    expect(audit()).toContainEqual(expect.objectContaining(entry));
  });

  test('a code works only in the browser that asked for it, and `next` leads to no other site', async () => {
    await using attacker = await browser.open(site.admin, undefined);
    await using victim = await browser.open(site.admin, undefined);
    const follow = async ({ page }: Visit, url: string, form?: Record<string, string>) => {
      const response = await page.request.fetch(url, { maxRedirects: 0, ...(form && { method: 'POST', form }) });
      return new URL(response.headers().location ?? '', response.url()).href;
    };
    const toProvider = await follow(attacker, `${consolePaths.singleSignOn}?next=/.//evil.example`);
    const callback = await follow(
      attacker,
      await follow(attacker, await follow(attacker, toProvider), { user: 'ann' }),
    );
    expect(await follow(victim, callback)).toBe(`${victim.origin}/?error=expired`);
    expect(await follow(attacker, callback)).toBe(`${attacker.origin}/`);
    expect(await sessionOf(attacker)).toMatchObject({ name: 'ann@example.com' });

    // A stolen code with the thief's own state fails for lack of the PKCE verifier.
    const stolen = new URL(await follow(attacker, await follow(attacker, consolePaths.singleSignOn)));
    stolen.searchParams.set(
      'state',
      new URL(await follow(victim, consolePaths.singleSignOn)).searchParams.get('state') ?? '',
    );
    expect(stolen.searchParams.has('code')).toBe(true);
    expect(await follow(victim, stolen.href)).toBe(`${victim.origin}/?error=refused`);
    expect(await sessionOf(victim)).toMatchObject({ isSignedIn: false });
  });

  test('an outage of the provider is reported as one', async () => {
    await using visit = await browser.open(site.admin, undefined);
    await begin(visit);
    await visit.page.getByLabel('User').waitFor();
    provider.fault = (response) => response.req.url === '/token' && Boolean(response.destroy());
    await enter(visit, 'ann');
    expect(await alertOf(visit)).toContain('cannot be reached');
    const metrics = await (await fetch(`${(await site.admin.status({})).metrics}/metrics`)).text();
    expect(metrics).toMatch(/^copyset_role_sessions_total\{(?=.*console).*"failed".*\} 1$/m);
  });
});
