import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { checkEtcdVersion, findEtcd } from './etcd-program.ts';

test.each([
  ['3.6.9', '3.6.12'],
  ['3.7.5', '3.6.1'],
])('etcd %s can follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).not.toThrow());

test.each([
  ['3.6.9', '3.7.5'],
  ['3.8.0', '3.6.9'],
])('etcd %s cannot follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).toThrow(/Install etcd/));

/** Makes a new folder the whole PATH. `install` puts a program there that only prints its version. */
async function emptyMachine() {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-etcd-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  vi.stubEnv('PATH', folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  return {
    install: (name: string, version: string) =>
      writeFile(join(folder, name), `#!/bin/sh\necho "etcd Version: ${version}"`, { mode: 0o755 }),
    chosen: async (used?: string) => (await findEtcd(used, join(folder, 'packaged'))).version,
  };
}

test.each(['3.4.30', '3.5.26', '3.6.8'])('etcd %s is refused', async (version) => {
  const { install, chosen } = await emptyMachine();
  await install('etcd', version);
  await expect(chosen()).rejects.toThrow(/is too old\..* etcd 3\.6\.9 or later in PATH/);
});

test.each(['3.4.23', '3.5.26'])('the data of etcd %s is refused with the upgrade step', async (used) => {
  const { install, chosen } = await emptyMachine();
  await install('packaged', '3.6.9');
  await expect(chosen(used)).rejects.toThrow('Upgrade the site to etcd 3.6.9 or later with Copyset c0a139858 first');
});

test("the etcd in PATH is used only while the package's cannot open the node's data", async () => {
  const { install, chosen } = await emptyMachine();
  await install('packaged', '3.8.0');
  expect(await chosen('3.6.9')).toBe('3.8.0');
  await install('etcd', '3.6.9');
  expect([await chosen('3.6.9'), await chosen('3.7.5'), await chosen()]).toEqual(['3.6.9', '3.8.0', '3.8.0']);
});
