/**
 * The Debian package with a real systemd in a container: installed as documented, upgraded, rolled back, removed.
 *
 * @module-tag release
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { version } from '../../../deploy/release/files.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { DockerDaemon, whyNoDaemon } from './docker.ts';
import { releaseFile } from './release-files.ts';

const page = fileURLToPath(new URL('../../../docs/operating/install.md', import.meta.url));
const missing = whyNoDaemon();
const title = missing === undefined ? 'the Debian package' : `the Debian package, skipped: ${missing}`;

/** Serves with the installed configuration as the user of the service. It fails unless the server exits with 0. */
const serveAsInstalled = `install -d -o copyset -g copyset /srv/trial
  mkfifo /run/ready
  setpriv --reuid copyset --regid copyset --init-groups \
    copyset serve --json --config /etc/copyset.yaml --dir /srv/trial > /run/ready &
  exec 3< /run/ready
  read -r -u 3
  python3 -c 'from urllib.request import urlopen; print(urlopen("http://127.0.0.1:9101/readyz").status)'
  kill $!
  wait $!`;

describe.skipIf(missing !== undefined)(title, () => {
  let folder: string;
  let daemon: DockerDaemon;

  const inside = (command: string) => daemon.docker('exec', 'server', 'bash', '-euc', command);
  const waitFor = (command: string, expected: string) =>
    vi.waitFor(async () => expect(await inside(command)).toContain(expected), { timeout: 60_000, interval: 2_000 });

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-systemd-'));
    daemon = await DockerDaemon.start(join(folder, 'docker'));
    await daemon.bootDebian(['server']);
    const released = await releaseFile('debian', join(folder, 'dist'));
    const tree = join(folder, 'tree');
    await output('dpkg-deb', ['--raw-extract', released, tree], process.env);
    await output('sed', ['-i', 's/^Version: .*/Version: 9.0.0/', join(tree, 'DEBIAN/control')], process.env);
    await output('dpkg-deb', ['--root-owner-group', '-Znone', '--build', tree, join(folder, 'dist')], process.env);
    await daemon.docker('cp', join(folder, 'dist'), 'server:/dist');
    await inside('mkdir /new && mv /dist/copyset_9* /new');
  }, 600_000);

  afterAll(async () => {
    await daemon[Symbol.asyncDispose]();
    await rm(folder, { recursive: true });
  });

  test('is installed by the documented commands and keeps objects through upgrade, roll back and removal', async () => {
    const text = await readFile(page, 'utf8');
    const commands = [...text.matchAll(/^ {4}((apt|install -d|systemctl) .*)$/gm)].map(([, command = '']) => command);
    expect(commands).toHaveLength(3);
    const [install = '', makeDirectories = '', start = ''] = commands;
    const [, configuration = ''] = /`\/etc\/copyset.yaml`:\n\n```yaml\n(.*?)```/s.exec(text) ?? [];
    await inside(`cd /dist && ${install}`);
    expect(await inside(serveAsInstalled)).toBe('200');
    expect(await inside('/usr/lib/copyset/libexec/etcd --version')).toContain('etcd Version: 3.7.');
    // Other users must not read the passwords in the configuration.
    const modes = await inside('stat -c "%U:%G %a" /etc/copyset.yaml /etc/default/copyset');
    expect(modes).toBe('root:copyset 640\nroot:copyset 640');
    expect(await inside('systemd-analyze verify /lib/systemd/system/copyset.service 2>&1')).not.toContain('copyset');

    await inside(`${makeDirectories}\ncat > /etc/copyset.yaml <<'END'\n${configuration}END\n${start}`);
    await waitFor('copyset status || true', '"state":"serving"');
    await inside('copyset bucket create models && copyset cp /etc/hostname s3://models/key');

    await inside('apt install /new/copyset_*.deb');
    await waitFor('copyset cat s3://models/key || true', await inside('hostname'));
    expect(await inside('dpkg --status copyset')).toContain('Version: 9.0.0');
    expect(await inside('cat /etc/copyset.yaml')).toBe(configuration.trimEnd());
    await inside('apt install --yes --allow-downgrades /dist/copyset_*.deb');
    await waitFor('copyset cat s3://models/key || true', await inside('hostname'));

    await inside('apt remove --yes copyset');
    expect(await inside('systemctl is-active copyset || ls /mnt/disk1/copyset /var/lib/copyset')).toContain('root-key');
    await inside('test ! -e /usr/lib/copyset && test -e /etc/copyset.yaml');
    await inside('dpkg --force-unsafe-io -i /dist/copyset_*.deb');
    expect(await inside('copyset --version')).toBe(version);
    await inside('apt purge --yes copyset');
    expect(await inside('find /etc /usr /lib/systemd -name "copyset*"; ls /var/lib/copyset')).toMatch(/^catalog/);
  });
});
