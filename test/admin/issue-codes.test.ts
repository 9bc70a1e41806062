/** Every code of `status` needs a test that causes the problem, applies the remedy, and sees the problem end. */
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { issueCodes } from '../../src/admin/issue-codes.ts';
import { root } from '../../tools/process.ts';

/** These codes are older than this rule. The list only gets shorter. */
const untested: readonly string[] = [
  'data.lost',
  'data.searching',
  'data.not_collected',
  'data.mass_deletion',
  'data.undo_incomplete',
  'data.lifecycle_behind',
  'volume.offline',
  'volume.too_few',
  'volume.kind_missing',
  'volume.failing',
  'volume.slow',
  'volume.filling',
  'node.down',
  'node.unreachable',
  'node.lost',
  'node.labels',
  'node.slow',
  'catalog.read_only',
  'catalog.disk_full',
  'catalog.quota',
  'catalog.one_journal',
  'catalog.journal_failed',
  'catalog.old',
  'catalog.copy_failed',
  'encryption.key_missing',
  'encryption.keys_failed',
  'backup.failed',
  'backup.incomplete',
  'backup.drill_failed',
  'backup.prune_failed',
  'backup.restore_unfinished',
  'site.unreachable',
  'site.home_unreachable',
  'site.removed',
  'site.failed',
  'site.clock',
  'replication.stopped',
  'replication.behind',
  'replication.home_unreachable',
  'replication.home_restored',
  'replication.standby_unreachable',
  'replication.standby_not_ready',
  'replication.differs',
  'replication.unverified',
  'replication.set_aside',
  'replication.conflicts',
  'arbiter.failed',
  'arbiter.disagrees',
  'target.stopped',
  'target.uncopied',
  'webhook.behind',
  'webhook.missed_events',
  'cache.failed',
  'mirror.no_bucket',
  'mirror.upstream_failed',
  'edge.disconnected',
  'edge.removed',
  'edge.upstream_failed',
  'edge.disk_failed',
  'edge.pin_unmet',
];

const tests = globSync('{src,test}/**/*.test.ts', { cwd: root }).map((path) => readFileSync(root + path, 'utf8'));

function codesPassedTo(helper: string): ReadonlySet<string | undefined> {
  const call = new RegExp(`await ${helper}\\(\\s*'([^']+)'`, 'g');
  return new Set(tests.flatMap((text) => [...text.matchAll(call)].map(([, code]) => code)));
}

test('every code has a test of its remedy, which runs the command if the remedy names one', () => {
  const [pasted, byHand] = [codesPassedTo('followAdvice'), codesPassedTo('remedyByHand')];
  const lacking = Object.entries(issueCodes).flatMap(([code, { remedy }]) => {
    if (pasted.has(code) || untested.includes(code)) return [];
    if (remedy.includes('`')) return `${code} needs a test with followAdvice`;
    return byHand.has(code) ? [] : `${code} needs a test with remedyByHand`;
  });
  expect(lacking).toEqual([]);
});
