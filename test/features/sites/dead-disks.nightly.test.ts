/** A site whose disks have failed still answers the other sites, although it can commit nothing. */
import { expect, onTestFinished, test } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { InjectedFault, whyNoInjection } from '../../support/inject.ts';
import { OperatedSites, patiently } from './operated-sites.ts';

async function expectReplacedAndBack(sites: OperatedSites, failOver?: () => Promise<unknown>): Promise<void> {
  await sites.put('east', 'before');
  {
    await using _ = await InjectedFault.into({
      pid: sites.addresses('east').pid,
      paths: [],
      calls: 'fsync,fdatasync',
      what: 'error=EIO',
    });
    await expect(sites.put('east', 'refused')).rejects.toThrow();
    const status = async () => (await sites.run({ site: 'east', line: 'status' })).text;
    await expect.poll(status, patiently).toContain('The catalog is read-only');
    await failOver?.();
    await expect.poll(() => sites.put('west', 'after'), patiently).toBeUndefined();
    expect(await sites.has('west', 'before')).toBe(true);
  }
  await expect.poll(() => sites.has('east', 'after'), patiently).toBe(true);
}

test.skipIf(whyNoInjection)(
  'a failover can be forced, and repeated',
  async () => {
    await using sites = await OperatedSites.start();
    await sites.runAll([{ site: 'east', line: 'bucket replicate runs --standby west' }]);
    const force = { site: 'west', line: 'failover --from east --force' } as const;
    await expectReplacedAndBack(sites, () => sites.runAll([force, force]));
  },
  180_000,
);

test.skipIf(whyNoInjection ?? whyNoEtcd())(
  'the standby takes over by itself',
  async () => {
    const etcd = await startEtcd();
    onTestFinished(() => etcd.stop());
    await using sites = await OperatedSites.start('--arbiter', `etcd://${etcd.endpoint}`);
    await sites.runAll([{ site: 'east', line: 'bucket replicate runs --standby west --failover automatic' }]);
    await expectReplacedAndBack(sites);
  },
  180_000,
);
