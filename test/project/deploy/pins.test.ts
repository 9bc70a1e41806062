import { mkdir, mkdtempDisposable, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { pinOf, requirePinned, shippedPrograms } from '../../../deploy/pins.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { root } from '../../../tools/process.ts';

test.each(['amd64', 'arm64'])('the pins for %s have the versions that npm and Go install', async (architecture) => {
  expect(manifest.devDependencies.node).toBe(pinOf('node', architecture).version);
  const modules = await readFile(join(root, 'deploy/etcd/go.mod'), 'utf8');
  expect(modules).toContain(`go.etcd.io/etcd/server/v3 v${pinOf('etcd', architecture).version} `);
  expect(pinOf('go', architecture).version).toBe(pinOf('go', 'amd64').version);
});

test.each(['node', 'etcd'] as const)('a package with another %s is refused', async (name) => {
  await using tree = await mkdtempDisposable(join(tmpdir(), 'copyset-pins-'));
  const path = join(tree.path, shippedPrograms[name]);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, 'another program');
  expect(() => requirePinned(name, tree.path)).toThrow(`This is not the ${name} `);
});

test('every dependency is bundled or has an exact version, so an installation from git gets the tested one', () => {
  const fetched = Object.entries({ ...manifest.dependencies, ...manifest.optionalDependencies }).filter(
    ([name]) => !manifest.bundleDependencies.includes(name),
  );
  expect(fetched.filter(([, version]) => !/^[\d.]+$/.test(version))).toEqual([]);
});
