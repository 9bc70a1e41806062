/** Two holders of one identity run at the same time, on the two sides of a network failure that then ends. */
import { cp } from 'node:fs/promises';
import { CreateBucketCommand, ListBucketsCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { untilReported } from '../../support/advice.ts';
import { Network, whyNoNetwork } from '../cluster/machines/network.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { addToNetwork, startOnNetwork } from './on-network.ts';
import { patience, siteOptions, untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

const networkTest = test.skipIf(whyNoNetwork() !== undefined);

async function startThree(network: Network, site: ManagedSite) {
  const a = await startOnNetwork(network, site, 'a');
  const [b, c] = await Promise.all([startOnNetwork(network, site, 'b'), startOnNetwork(network, site, 'c')]);
  await site.untilVoters(3);
  return { a, b, c };
}

async function createBucket(machine: Machine, name: string): Promise<void> {
  const create = () => machine.s3().send(new CreateBucketCommand({ Bucket: name }));
  await expect.poll(() => create().then(() => 'created', String), patience).toMatch(/^(created|BucketAlreadyOwned)/);
}

async function bucketsAt(machine: Machine) {
  return (await machine.s3().send(new ListBucketsCommand())).Buckets?.map((bucket) => bucket.Name);
}

networkTest('the clone of a hidden voter completes no second quorum', async () => {
  await using network = await Network.create();
  await using site = await ManagedSite.create(siteOptions);
  const { a, b, c } = await startThree(network, site);
  const clone = await addToNetwork(network, site, 'clone');
  // An earlier command on the original confirms no move to the clone's address.
  await b.machine.json('node', 'reconnect', b.machine.host);
  await b.machine.stop();
  await cp(b.machine.directory, clone.machine.directory, { recursive: true });
  await network.cut([a.link, b.link], [c.link, clone.link]);
  const startClone = async () => {
    const program = clone.machine.launch([], { under: clone.under });
    await expect.poll(() => program.out !== '' || program.err.includes('may still run'), patience).toBe(true);
    expect(program.out, 'the clone serves').toBe('');
  };
  await Promise.all([b.start().then(() => createBucket(a.machine, 'left')), startClone()]);
  // At its second start, the address is no longer new to the clone.
  await clone.machine.stop('SIGKILL');
  await startClone();
  await untilStatusFails(clone.machine, 'the old machine is gone for good');

  await network.heal();
  await untilStatusFails(clone.machine, 'Another machine has taken over node b');
  await untilVoters(a.machine, 'a b c');
  for (const { machine } of [b, c]) await expect.poll(() => bucketsAt(machine), patience).toEqual(['left']);
});

networkTest('two halves that were recovered during the failure report each other, and keep their writes', async () => {
  await using network = await Network.create();
  await using site = await ManagedSite.create(siteOptions);
  const { a, b, c } = await startThree(network, site);
  await network.cut([a.link], [b.link]);
  await c.machine.stop('SIGKILL');
  const recover = async ({ machine, copyset }: typeof a, lost: string) => {
    await copyset('catalog', 'replace-etcd', '--lost', lost, '--force', '--yes');
    await machine.json('catalog', 'accept-old', '--yes');
    await createBucket(machine, `during-${machine.name}`);
    expect((await machine.status()).issues.map(({ code }) => code)).not.toContain('site.duplicate');
  };
  await Promise.all([recover(a, 'b,c'), recover(b, 'a,c')]);

  await network.heal();
  for (const { machine } of [a, b]) await untilReported('site.duplicate', machine.directory);
  for (const { machine } of [a, b]) {
    await createBucket(machine, `later-${machine.name}`);
    expect(await bucketsAt(machine)).toEqual([`during-${machine.name}`, `later-${machine.name}`]);
  }
});
