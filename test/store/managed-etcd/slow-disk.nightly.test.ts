/** The syncs of a member of etcd are delayed with strace. */
import { expect, test } from 'vitest';
import { expectDiagnosis, remedyByHand } from '../../support/advice.ts';
import { InjectedFault, whyNoInjection } from '../../support/inject.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { bucket, clientOf, etcdOf, leaderFirst, metricOf, patience, untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

function delaySyncs(machine: Machine, delay: string): Promise<InjectedFault> {
  return InjectedFault.into({
    pid: etcdOf(machine),
    paths: [],
    calls: 'fsync,fdatasync',
    what: `delay_enter=${delay}`,
  });
}

async function writeAndRead(site: ManagedSite, machines: readonly Machine[]): Promise<void> {
  for (const client of machines.map((machine) => clientOf(site, machine))) {
    await client.put(bucket, 'key', Buffer.from('content'));
    expect((await client.get(bucket, 'key'))?.body.toString()).toBe('content');
  }
}

test('a leader whose disk is slow or hangs is relieved, and status names the disk', async ({ skip }) => {
  skip(whyNoInjection !== undefined, whyNoInjection);
  await using site = await ManagedSite.create({ disks: 1 });
  const first = await site.init('a');
  await Promise.all([site.join('b'), site.join('c')]);
  await untilVoters(first, 'a b c');
  await clientOf(site, first).createBucket(bucket);

  for (const delay of ['700ms', '1000s']) {
    const [slow, ...healthy] = await leaderFirst(site);
    const [witness] = healthy;
    await using fault = await delaySyncs(slow, delay);
    const leaders = () => Promise.all(healthy.map((machine) => metricOf(machine, 'etcd_server_is_leader')));
    await expect.poll(leaders, { timeout: 30_000, interval: 500 }).toContain(1);
    await expect.poll(() => writeAndRead(site, healthy), patience).toBeUndefined();

    const { message } = await remedyByHand('catalog.slow_disk', witness.directory, async () => {
      for (let round = 0; round < 20; round++) await writeAndRead(site, healthy);
      expect(await leaders()).toContain(1);
      const { issues, survives } = await witness.status();
      expect(issues.filter(({ code }) => code.startsWith('catalog.'))).toHaveLength(1);
      expect(survives?.nodesForWrites).toBe(0);
      expect(await expectDiagnosis('degraded', witness.directory)).toHaveLength(1);
      await fault[Symbol.asyncDispose]();
    });
    expect(message).toMatch(new RegExp(`on node ${slow.name} .* ${slow.directory}/etcd`));
    await untilVoters(witness, 'a b c');
  }
}, 600_000);
