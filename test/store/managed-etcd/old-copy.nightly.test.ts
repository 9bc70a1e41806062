/** A machine returns from a snapshot of the time when it had the only member of etcd. */
import { cp, mkdir, rename, rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { silentAudit } from '../../../src/base/observe/audit.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { updateMemberChanges } from '../../../src/store/catalog/member-changes.ts';
import { changeSiteRecord } from '../../../src/store/catalog/records/site.ts';
import { followSite, refreshSiteFile } from '../../../src/store/managed-etcd/follow-site.ts';
import { openManagedNode } from '../../../src/store/managed-etcd/managed-node.ts';
import { connectMembers } from '../../../src/store/managed-etcd/members/connection.ts';
import { followMembers } from '../../../src/store/managed-etcd/members/follow-members.ts';
import { startFencing } from '../../../src/store/managed-etcd/recovery/fencing.ts';
import { writeSiteFile } from '../../../src/store/startup/site/site-file.ts';
import { expectDiagnosis } from '../../support/advice.ts';
import { wordsOf } from '../../support/shell-words.ts';
import { type Machine, ManagedSite, runHere } from './managed-site.ts';
import { untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectObject, patience, put, untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

async function open(stack: AsyncDisposableStack, { directory, host }: Machine) {
  const node = await openManagedNode(stack, {
    directory,
    listen: { host, port: 19_000 },
    log: silentLog,
    audit: silentAudit,
  });
  await node.member.start();
  return node;
}

/** The nodes run etcd but no store, so this function takes the coordinator's steps. */
async function addVoter(a: Machine, b: Machine): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const first = await open(stack, a);
  await expect.poll(() => first.catalog(), patience).toBeDefined();
  const kv = await first.catalog();
  const self = { ...JSON.parse(JSON.stringify(first.self).replaceAll(a.host, b.host)), name: 'b', id: 'b' };
  const record = await changeSiteRecord(kv, (now) => ({ ...now, nodes: [...now.nodes, self] }), {});
  await mkdir(b.directory, { recursive: true });
  await cp(`${a.directory}/site-key`, `${b.directory}/site-key`);
  await writeSiteFile(b.directory, { ...first.file, self, record, member: undefined });
  const second = await open(stack, b);
  followSite(second);
  followMembers(second);
  const { etcd } = connectMembers(stack, first)();
  await updateMemberChanges(kv, () => ({}));
  await expect.poll(() => etcd.addLearner(first.self.client, second.self.peer), patience).toBeUndefined();
  await expect.poll(() => etcd.promote(first.self.client, second.file.member?.id ?? '0'), patience).toBeUndefined();
  await expect.poll(() => second.file.voters, patience).toHaveLength(2);
}

test('an old copy of a former sole voter is refused, and then stopped', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const [a, b] = [site.machine('a'), site.machine('b')];
  await a.json('node', 'init', ...a.flags);
  await cp(a.root, `${a.root}.old`, { recursive: true });
  await addVoter(a, b);
  await a.destroy();
  await cp(`${a.root}.old`, a.root, { recursive: true });

  await using stack = new AsyncDisposableStack();
  const [old, other] = [await open(stack, a), await open(stack, b)];
  await expect.poll(() => old.catalog(), patience).toBeDefined();
  // A node gives up its member if this list lacks it.
  await expect.soft(connectMembers(stack, other)().listMembers({})).rejects.toThrow('quorum');
  await expect.soft(refreshSiteFile(other, {})).rejects.toThrow();
  expect(other.file.halted).toBeUndefined();

  for (const node of [old, other]) await startFencing(node);
  await expect.poll(() => old.file.halted, patience).toContain('old copy');
  expect(other.file.halted).toBeUndefined();
});

test('an old copy whose etcd is ended by the real leader names the cause, and a remedy that works', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const [a, b] = [await site.init('a'), site.machine('b')];
  await a.stop();
  await cp(a.directory, `${a.directory}.old`, { recursive: true });
  await a.start();
  await Promise.all([site.join('b'), site.join('c')]);
  await site.untilVoters(3);
  await a.json('mb', 's3://data');
  await put(a, 'late');
  await a.stop();
  await rm(a.directory, { recursive: true });
  await rename(`${a.directory}.old`, a.directory);

  const copy = a.launch();
  await untilStatusFails(a, 'started from an old copy');
  expect(copy.err).not.toContain('stacktrace');
  // A new cluster from this copy would stop the real one.
  await expectDiagnosis('node_excluded', a.directory);
  const [, line = ''] = /`copyset (node join [^`]*)`/.exec((await a.run('status')).err) ?? [];
  await a.stop();
  await site.invite(b);
  const joined = await runHere(...wordsOf(line.replace('INVITATION', site.invitation)));
  expect(joined.code, joined.err).toBe(0);
  await a.start();
  await untilVoters(b, 'a b c');
  await expectObject(a, 'late');
});
