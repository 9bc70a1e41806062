import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { checkEtcdVersion, findEtcd, isSafe, isSupported } from './etcd-program.ts';

test('releases that can lose acknowledged writes are refused', () => {
  const versions = ['3.3.27', '3.4.21', '3.4.22', '3.5.5', '3.5.6', '3.6.0'];
  expect(versions.filter(isSafe)).toEqual(['3.4.22', '3.5.6', '3.6.0']);
});

test('old releases, and those with stale reads, are not supported', () => {
  expect(['3.4.23', '3.5.16', '3.6.8', '3.6.9', '3.7.0'].filter(isSupported)).toEqual(['3.6.9', '3.7.0']);
});

test.each([
  ['3.4.22', '3.4.30'],
  ['3.5.16', '3.4.23'],
  ['3.6.1', '3.5.26'],
])('etcd %s can follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).not.toThrow());

test.each([
  ['3.4.23', '3.5.16'],
  ['3.6.1', '3.4.30'],
  ['3.6.1', '3.5.25'],
])('etcd %s cannot follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).toThrow(/Install etcd/));

test("the etcd in PATH is used only while the package's cannot open the node's data", async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-etcd-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const install = (name: string, version: string) =>
    writeFile(join(folder, name), `#!/bin/sh\necho "etcd Version: ${version}"`, { mode: 0o755 });
  const chosen = async (used?: string) => (await findEtcd(used, join(folder, 'packaged'))).version;
  vi.stubEnv('PATH', folder);
  onTestFinished(() => void vi.unstubAllEnvs());

  await install('packaged', '3.7.5');
  expect(await chosen('3.4.23')).toBe('3.7.5');
  await install('etcd', '3.4.23');
  expect([await chosen('3.4.23'), await chosen('3.6.9'), await chosen()]).toEqual(['3.4.23', '3.7.5', '3.7.5']);
});
