/** Servers form a site from `node-peers`, as in Kubernetes and Compose. Each test continues from the previous one. */
import { existsSync } from 'node:fs';
import { chmod, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { afterAll, expect, test } from 'vitest';
import { type Machine, ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

const site = await ManagedSite.create({ disks: 1 });
const [first, second, third] = [site.machine('first'), site.machine('second'), site.machine('third')];
const patience = { timeout: 90_000, interval: 200 };
const addressOf = ({ host }: Machine) => `${host}:19001`;

afterAll(() => site[Symbol.asyncDispose]());

/** Secrets have no flags. */
const withKeys = (secret: string) => ({
  under: [
    'env',
    `COPYSET_SITE_KEY=${secret}`,
    'COPYSET_FIRST_ROOT_ACCESS_KEY_ID=ADMIN',
    `COPYSET_FIRST_ROOT_SECRET_KEY=${secret}`,
  ],
});
const keys = withKeys('s'.repeat(32));

function flagsOf(machine: Machine): string[] {
  return Object.entries({
    'node-name': machine.name,
    listen: `${machine.host}:19000`,
    'metrics-listen': `${machine.host}:19101`,
    'node-listen': addressOf(machine),
    'node-address': addressOf(machine),
    'node-peers': [first, second, third].map(addressOf).join(),
    volumes: machine.volumes.join(),
  }).flatMap(([name, value]) => [`--${name}`, value]);
}

const page = async ({ host }: Machine, path: string) => (await fetch(`http://${host}:19101/${path}`)).text();
const expectReadiness = (machine: Machine, text: string | RegExp) =>
  expect.poll(() => page(machine, 'readyz'), patience).toMatch(text);

test('three empty servers form one site', async () => {
  await Promise.all([first, second, third].map((machine) => machine.start(flagsOf(machine), keys)));
  await first.json('node', 'wait');
  expect(await first.status()).toMatchObject({ database: { managed: { voters: 3 } } });
  await second.json('bucket', 'create', 'models');
  await third.json('cp', import.meta.filename, 's3://models/key');
});

test('`node wait` and `doctor` name a node that is away', async () => {
  await first.stop();
  expect(await second.run('node', 'wait', '--timeout', '1ms')).toMatchObject({
    err: expect.stringContaining('Do not stop'),
  });
  await chmod(join(second.directory, 'site-key'), 0o644);
  const { out } = await second.run('doctor');
  expect(out).toContain(`Node first does not answer at ${addressOf(first)}`);
  expect(out).toContain('Other users may read');
  expect((await first.run('doctor')).out).not.toMatch(/^problem/m);
});

test('a first node without a data directory stays alive while its peers are silent', async () => {
  await Promise.all([second.stop('SIGKILL'), third.stop('SIGKILL')]);
  await rm(first.directory, { recursive: true });
  first.launch(flagsOf(first), keys);
  await expectReadiness(first, `${addressOf(second)} is silent`);
  expect(await page(first, 'healthz')).toBe('ok\n');
  expect(existsSync(first.directory)).toBe(false);
});

test('it joins when they return, and their stored keys win over regenerated ones', async () => {
  const regenerated = withKeys('r'.repeat(32));
  await Promise.all([
    second.start(flagsOf(second), regenerated),
    third.start([...flagsOf(third), '--tls', 'site'], regenerated),
  ]);
  for (const machine of [first, second]) await expectReadiness(machine, /^ok/);
  expect((await first.run('cat', 's3://models/key')).out).toBe(await readFile(import.meta.filename, 'utf8'));
  expect(await readFile(join(first.directory, 'root-key.json'), 'utf8')).toContain('s'.repeat(32));
});

test('with `tls: site`, the authority verifies the S3 API and the console', async () => {
  const { endpoint, admin = '' } = await third.status();
  const dispatcher = new Agent({ connect: { ca: await readFile(join(third.directory, 'tls/authority.pem')) } });
  for (const url of [endpoint, admin]) {
    await (await request(url, { dispatcher })).body.dump();
    await expect(request(url)).rejects.toThrow('certificate');
  }
  await dispatcher.close();
});

test('a single server that is given peers by accident keeps its catalog and its key', async () => {
  await Promise.all(site.machines.map((machine) => machine.destroy()));
  await first.start(['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0', '--volumes', first.volumes.join()]);
  await first.stop();
  await first.start(flagsOf(first), keys);
  expect((await first.status()).nodes).toBeUndefined();
  expect(await readFile(join(first.directory, 'root-key.json'), 'utf8')).not.toContain('ADMIN');
});
