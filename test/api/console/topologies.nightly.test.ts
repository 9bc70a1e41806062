/** Sessions with TLS, data threads, several nodes and several sites. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Session } from '../../../src/contracts/admin/console-contract.ts';
import type { ConsoleLink, Traffic } from '../../../src/contracts/admin/console-service.ts';
import { startServer } from '../../../src/server/library/index.ts';
import '../../../src/server/start.ts';
import { openDevSite } from '../../support/dev-site.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { policy } from '../admin/remote-store.ts';
import { HttpBrowser } from './http-browser.ts';

const consoleOf = async ({ admin }: { admin: { status(): Promise<{ admin?: string | undefined }> } }) =>
  (await admin.status()).admin as string;
const tokenOf = (url: string) => ({ link: url.replace(/.*#link=/, '') });

test('with TLS and data threads, every node accepts the link and the session', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-console-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  await writeFile(cert, testCertificate.cert);
  await writeFile(key, testCertificate.key);
  const args = ['--nodes', '2', '--threads', '1', '--admin-tls-cert', cert, '--admin-tls-key', key];
  await using site = await openDevSite(join(folder, 'site'), args);
  const [one = '', two = ''] = await Promise.all(site.nodes.map(consoleOf));
  const landing = await new HttpBrowser(site.nodes[1].endpoint).send('/', { headers: { accept: 'text/html' } });
  expect(landing.headers.location).toBe(`${two}/`);

  // The two nodes have one name, as behind a load balancer.
  const [first, second] = [one, two].map((url) => new HttpBrowser(url, { host: 'localhost' })) as [
    HttpBrowser,
    HttpBrowser,
  ];
  const { consoleLink = '' } = site.ready as { consoleLink?: string };
  const { headers } = await second.post('/session', tokenOf(consoleLink));
  expect(headers['set-cookie']?.[0]).toMatch(/^__Host-.*; Secure$/);
  first.cookie = second.cookie;
  await first.json('/v1/createBucket', { bucket: 'models' });
  expect((await second.s3('PUT', '/models/a', { body: 'weights' })).status).toBe(200);
  expect((await first.s3('GET', '/models/a')).text).toBe('weights');
  expect(await second.json<Traffic>('/v1/traffic', {})).toMatchObject({ node: site.nodes[1].name, stepMs: 10_000 });

  const printed = (await runCommand(['console', '--dir', site.directory])).last as ConsoleLink;
  expect(await new HttpBrowser(one).json('/session', tokenOf(printed.url))).toMatchObject({ isAdministrator: true });
});

test('a replica forwards writes with the address of the browser, and two sites keep their cookies apart', async () => {
  await using sites = await startJoinedSites(['a', 'b'], { trustedProxies: ['127.0.0.1'], auditWrites: 'on' });
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'models' });
  await a.admin.replicateBucket({ bucket: 'models', sites: ['a', 'b'] });
  const Condition = { IpAddress: { 'aws:SourceIp': '192.0.2.4' } };
  const key = await a.admin.createKey({ name: 'ann', policy: policy({ Action: 's3:*', Condition }) });
  const proxied = { 'x-forwarded-for': '192.0.2.4', 'x-forwarded-proto': 'https' };
  const home = await HttpBrowser.signedIn(await consoleOf(a), a.server.credentials, proxied);
  const replica = new HttpBrowser(await consoleOf(b), proxied);
  await expect.poll(() => b.admin.listKeys()).toHaveLength(1);
  await replica.signIn(key);
  await expect.poll(async () => (await replica.s3('PUT', '/models/a', { body: 'weights' })).status).toBe(200);
  await expect.poll(() => a.log.join()).toContain('"result":"ok","source":"192.0.2.4","via_site":"b"');
  const headers = { cookie: `${home.cookie}; ${replica.cookie}` };
  expect((await home.s3('GET', '/models/a', { headers })).text).toBe('weights');
  const names = [home, replica].map(
    async (each) => JSON.parse((await each.send('/session', { headers })).text) as Session,
  );
  expect(await Promise.all(names)).toMatchObject([{ name: 'root' }, { name: 'ann' }]);
});

test('the console can be turned off, or be reached through a forwarded port', async () => {
  await using off = await startServer({ console: 'off' });
  expect((await new HttpBrowser(await consoleOf(off)).signIn(off.credentials)).status).toBe(404);
  await expect(off.admin.createConsoleLink()).rejects.toThrow('--console on');
  const landing = await new HttpBrowser(off.endpoint).send('/', { headers: { accept: 'text/html' } });
  expect(landing.text).toContain('--console on');

  const urls = { consoleUrl: 'http://localhost:9003', s3Url: 'https://s3.example.com' };
  await using mapped = await startServer({ ...urls, trustedProxies: ['127.0.0.1'] });
  const signIn = async (host: string) =>
    new HttpBrowser(await consoleOf(mapped), { host, 'x-forwarded-for': '172.17.0.1' }).signIn(mapped.credentials);
  expect(JSON.parse((await signIn('localhost:9003')).text)).toMatchObject({ s3Url: urls.s3Url });
  expect((await signIn('node1:9003')).status).toBe(403);
  expect((await mapped.admin.createConsoleLink()).url).toContain('http://localhost:9003/#link=');
});
