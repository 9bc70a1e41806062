/** The names of a release come from its commit, so no list can be taken again to make this test pass. */
import { expect, test } from 'vitest';
import { whyNoCommit } from '../../history.ts';
import { documentedNames } from './documented-names.ts';
import { type Sources, sourcesAt, workingTree } from './sources.ts';
import { unlistedNames } from './unlisted-names.ts';

/** Add the commit of each release, and never remove one. */
const releases = ['f6a5159b1', '33f4c31c2', '28558e9ff', '6abb0f502', 'dfbf5e47b', '7c9bcd333'];

const changelog = workingTree.read('CHANGELOG.md') ?? '';
const current = documentedNames(workingTree);

test.for(releases)('each name of the release %s exists, or CHANGELOG.md has its upgrade step', (release, { skip }) => {
  const missing = whyNoCommit(release);
  skip(missing !== undefined, missing);
  const released = documentedNames(sourcesAt(release));
  expect(released.length).toBeGreaterThan(100);
  expect(unlistedNames(released, current, changelog)).toEqual([]);
});

function edited(path: string, from: string, to: string): Sources {
  const text = workingTree.read(path)?.replace(from, to);
  return { ...workingTree, read: (each) => (each === path ? text : workingTree.read(each)) };
}

const reference = (page: string) => `docs/reference/${page}.md`;

test.each([
  ['command mv', reference('commands'), '`copyset mv ', '`copyset move '],
  ['flag --delete of sync', reference('commands'), '`--delete` `--force` `--dry-run`', '`--force` `--dry-run`'],
  ['variable COPYSET_LISTEN', reference('options'), '| `COPYSET_LISTEN`', '| '],
  ['configuration key listen', reference('options'), '127.0.0.1:9000 | machine', '127.0.0.1:9000 | '],
  ['metric copyset_ready', reference('metrics'), '| `copyset_ready`', '| `copyset_up`'],
  ['alert CopysetDataLost', 'deploy/monitoring/alerts.yaml', 'alert: CopysetDataLost', 'alert: CopysetLost'],
  ['operation scrub', reference('admin-api'), '| `scrub` |', '| `scour` |'],
  ['input field newRepository of createBackup', reference('admin-api'), '`newRepository?`', ''],
  ['result field safety of status (string)', 'src/api/admin/http/generated/results.json', '"safety":', '"safe":'],
  ['error code not_found (request)', reference('errors'), '`not_found` | request', '`not_found` | retry'],
  ['status code data.lost', reference('status-codes'), '### `data.lost`', '### `data.gone`'],
  ['Helm value image.tag', 'deploy/helm/copyset/values.schema.json', '"tag":', '"version":'],
  [
    'Node export connectLocks of copyset/locks',
    'src/clients/s3/locks.ts',
    'export function connectLocks',
    'function f',
  ],
  ['Python export latest of copyset', 'python/src/copyset/__init__.py', '"latest",', ''],
])('the loss of the %s is noticed', (name, path, from, to) => {
  expect(unlistedNames(current, documentedNames(edited(path, from, to)), changelog)).toContain(name);
});

test.each([
  ['| `--delete` | `sync` | Use rm. |', []],
  ['| `--delete` | `import` | Use rm. |', ['flag --delete of sync']],
  ['| `--delete` | `sync` | |', ['flag --delete of sync']],
  ['| `--prune` | `sync` | Use `--delete` of `sync`. |', ['flag --delete of sync']],
  ['| `sync` | | It is slower. |', ['flag --delete of sync']],
])('the row %s leaves %j unlisted', (row, unlisted) => {
  const sync = { kind: 'command', text: 'sync' };
  const released = [sync, { kind: 'flag', text: '--delete', owner: 'sync' }];
  expect(unlistedNames(released, [sync], `| gone | of | do this |\n|---|---|---|\n${row}\n`)).toEqual(unlisted);
});
