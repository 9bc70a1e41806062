/** Installs the Debian package on this machine, and removes it again. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { buildDebianPackage } from '../../../deploy/debian/build.ts';
import { version } from '../../../deploy/release/files.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import type { Ready } from '../../support/dev-process.ts';

const execute = promisify(execFile);
const program = '/usr/lib/copyset';

function reasonToSkip(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can install packages';
  if (existsSync(program)) return 'copyset is already installed on this machine';
  return (
    installIfPossible('dpkg-deb', 'dpkg') ??
    installIfPossible('adduser', 'adduser') ??
    installIfPossible('etcd', 'etcd-server')
  );
}

const reason = reasonToSkip();
const title = reason === undefined ? 'the Debian package' : `the Debian package, skipped: ${reason}`;

describe.skipIf(reason !== undefined)(title, () => {
  let folder: string;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-deb-'));
    vi.stubEnv('DPKG_DEB_COMPRESSOR_LEVEL', '1'); // The default level takes much longer than the tests.
    await execute('dpkg', ['--force-unsafe-io', '-i', await buildDebianPackage(folder)]);
  }, 600_000);

  afterAll(async () => {
    await execute('dpkg', ['--purge', 'copyset']);
    await rm(folder, { recursive: true });
  });

  test('serves with the installed configuration, as the user of the service', async () => {
    const store = '/var/lib/copyset-package-test';
    await execute('install', ['-d', '-o', 'copyset', '-g', 'copyset', store]);
    const asUser = ['--reuid', 'copyset', '--regid', 'copyset', '--init-groups', '/usr/bin/copyset'];
    const addresses = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
    const args = [...asUser, 'serve', '--json', '--config', '/etc/copyset.yaml', '--dir', store, ...addresses];
    const server = spawn('setpriv', args, { cwd: '/', stdio: ['ignore', 'pipe', 'inherit'] });
    const exited = once(server, 'exit');
    try {
      const [line] = (await once(server.stdout, 'data')) as [Buffer];
      const { metrics } = JSON.parse(line.toString()) as Ready;
      expect((await fetch(`${metrics}/readyz`)).status).toBe(200);
    } finally {
      server.kill('SIGTERM');
      await exited;
      await rm(store, { recursive: true });
    }
    expect(server.exitCode).toBe(0);
  });

  test('carries etcd', async () => {
    expect((await execute(`${program}/libexec/etcd`, ['--version'])).stdout).toContain('etcd Version: 3.');
  });

  test('other users cannot read passwords in the configuration', async () => {
    const { stdout } = await execute('stat', ['-c', '%U:%G %a', '/etc/copyset.yaml', '/etc/default/copyset']);
    expect(stdout).toBe('root:copyset 640\nroot:copyset 640\n');
  });

  const analyze = '/usr/bin/systemd-analyze';
  test.skipIf(!existsSync(analyze))('systemd accepts the unit (skipped without systemd-analyze)', async () => {
    const { stderr } = await execute(analyze, ['verify', '/lib/systemd/system/copyset.service']);
    expect(stderr).not.toContain('copyset');
  });

  test('can be removed and installed again', async () => {
    await execute('dpkg', ['--remove', 'copyset']);
    expect([existsSync(program), existsSync('/etc/copyset.yaml')]).toEqual([false, true]);
    const [installed = ''] = (await execute('sh', ['-c', `ls ${folder}/*.deb`])).stdout.split('\n');
    await execute('dpkg', ['--force-unsafe-io', '-i', installed]);
    expect((await execute('/usr/bin/copyset', ['--version'])).stdout).toBe(`${version}\n`);
  });
});
