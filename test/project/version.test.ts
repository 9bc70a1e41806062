/** A release has one version, which several files must repeat. */
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { version } from '../../deploy/release/files.ts';
import { root } from '../../tools/process.ts';

const read = (path: string) => readFileSync(root + path, 'utf8');

test.each([
  ['package-lock.json', `"name": "copyset",\n  "version": "${version}"`],
  ['console/package.json', `"version": "${version}"`],
  ['planner/package.json', `"version": "${version}"`],
  ['src/base/version.ts', `version = '${version}'`],
  ['python/pyproject.toml', `\nversion = "${version}"`],
  ['deploy/helm/copyset/Chart.yaml', `\nversion: ${version}\nappVersion: "${version}"`],
  ['deploy/kubernetes/copyset.yaml', `image: copyset:${version}\n`],
])('%s has the version of package.json', (path, text) => {
  expect(read(path)).toContain(text);
});

test('the guides name the files and the image of this version', () => {
  const pages = globSync(['README.md', 'docs/*.md', 'docs/operating/*.md'], { cwd: root });
  const names = pages.flatMap((path) => read(path).match(/copyset(-[a-z]+)?[-_:]\d+\.\d+\.\d+/g) ?? []);
  expect(names.length).toBeGreaterThan(10);
  expect(names.filter((name) => !name.endsWith(version))).toEqual([]);
});
