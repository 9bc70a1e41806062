/** These tests check which settings a joining node takes from its site, and how differences are handled. */
import { existsSync } from 'node:fs';
import { appendFile, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { remedyByHand } from '../../support/advice.ts';
import { ManagedSite } from './managed-site.ts';
import { withholdMember } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

test('a node inherits the settings of its site, needs its files, and is reported while it differs', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const [a, b] = [site.machine('a'), site.machine('b')];
  const [token, config] = [join(site.root, 'token'), join(site.root, 'b.yaml')];
  const { invitation = '' } = await a.json('node', 'init', ...a.flags);
  await writeFile(token, 'hf_token');
  const lines = [
    'region: eu-1',
    'undo-window: 36h',
    'memory-bytes: 256MiB',
    'host-domains: [s3.example.com, s3.example.org]',
    'webhooks: ci=http://127.0.0.1:1/hunter2',
    `webhook-secrets: ${site.root}`,
    'hub-upstream: http://127.0.0.1:1',
    `hub-token-file: ${token}`,
  ];
  await writeFile(join(site.root, 'ci'), `whsec_${Buffer.alloc(32).toString('base64')}`);
  await appendFile(join(a.directory, 'node.yaml'), `${lines.join('\n')}\n`);
  await a.start();
  await withholdMember(a, 'b');

  await rename(token, `${token}-b`);
  expect((await b.run('node', 'join', invitation, ...b.flags)).err).toContain(`${token} (hub-token-file)`);
  expect(existsSync(b.directory)).toBe(false);

  await writeFile(config, `hub-token-file: ${token}-b\nregion: eu-2\n`);
  const joinSite = () => b.json('node', 'join', invitation, ...b.flags, '--config', config);
  expect(await joinSite()).toMatchObject({
    endpoint: expect.stringMatching(/^https:/),
    inherited: ['host-domains', 'tls', 'undo-window', 'webhooks', 'webhook-secrets', 'hub-upstream'],
    warnings: ['The option region is eu-2 on this machine, but eu-1 in the site.'],
  });
  expect(await readFile(join(b.directory, 'node.yaml'), 'utf8')).toContain('hunter2');
  await b.start(['--config', config, '--webhooks', '']);
  expect(b.program?.out).toContain(`"endpoint":"https://${b.host}`);

  const { message } = await remedyByHand('node.settings_differ', a.directory, async () => {
    await b.stop();
    await writeFile(config, `hub-token-file: ${token}-b\n`);
    expect(await joinSite()).toMatchObject({ inherited: ['region'], warnings: [] });
    await b.start(['--config', config]);
  });
  expect(message).toContain(': region (eu-1 on a; eu-2 on b), webhooks (ci=http://127.0.0.1:1 on a; not set on b).');
});

test('nodes that have made their own backup keys, or back up to different endpoints, are reported', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const [a, b] = [site.machine('a'), site.machine('b')];
  const flagsOf = async (name: string, port: number) => {
    const keyFile = join(site.root, `${name}.key`);
    await writeFile(keyFile, name.repeat(64));
    const url = `s3://backups?endpoint=http://127.0.0.1:${port}&credentials=${keyFile}`;
    return ['--backup-url', url, '--backup-key-file', keyFile, '--backup-schedule', 'off'];
  };
  const { invitation = '' } = await a.json('node', 'init', ...a.flags);
  await a.start(await flagsOf('a', 1));
  await b.json('node', 'join', invitation, ...b.flags);
  await b.start(await flagsOf('b', 2));
  const { message } = await remedyByHand('node.settings_differ', a.directory, async () => {
    await b.stop();
    await b.start(await flagsOf('a', 1));
  });
  expect(message).toMatch(/backup-url \(.*:1 on a; .*:2 on b\), backup-key-file \(key \w+ on a; key \w+ on b\)/);
});
