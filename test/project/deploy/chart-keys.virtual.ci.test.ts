/** The chart's job disables what has left its values. Here it runs its commands without Kubernetes in between. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { disableRemoved, readOwner } from '../../../deploy/helm/copyset/scripts/ownership.ts';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { machinesOf, type Site, startSite } from '../../support/machine-sites.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const release = { namespace: 'storage', name: 'copyset', keys: { kept: {} }, roles: {} };
const policyWith = (Id: string | undefined) =>
  JSON.stringify({ Version: '2012-10-17', Id, Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] });

async function jobAt(site: Site) {
  const { admin } = site.nodes[0];
  const copyset = async (...words: readonly unknown[]) => {
    const lines = (await command(site, ...words.map(String), '--json')).split('\n');
    return lines.filter((line) => line !== '').map((line) => JSON.parse(line));
  };
  const change = async (...words: readonly unknown[]) => (await copyset(...words))[0];
  const pod = { copyset, change, status: () => admin.status({}) };
  const owner = await readOwner(pod, release);
  return { id: owner.idFor(), run: () => disableRemoved(pod, owner, release) };
}

test('the job disables the keys and roles of its own release that the values lack, and no others', async () => {
  await using network = new VirtualNetwork();
  const [a, b] = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  const { admin } = a.nodes[0];
  const create = (name: string, id?: string) => admin.createKey({ name, policy: policyWith(id) });
  const disabled = async () => {
    const all = [...(await admin.listKeys({})), ...(await admin.listRoles({}))];
    return all.flatMap(({ name, state }) => (state === 'disabled' ? [name] : [])).sort();
  };
  const alone = await jobAt(a);
  for (const name of ['kept', 'removed']) await create(name, alone.id);
  await create('by-hand');
  await create('other-release', 'helm:storage/other');
  await admin.createRole({ name: 'notebooks', policy: policyWith(alone.id) });
  expect([await alone.run(), await disabled()]).toEqual([[], ['notebooks', 'removed']]);

  // The release of site b has the same name, and none of these keys in its values.
  await create('before-the-group', alone.id);
  await joinGroup(a, b);
  const [ofA, ofB] = [await jobAt(a), await jobAt(b)];
  await create('in-the-group', ofA.id);
  await b.nodes[0].admin.takeOverGroup({});
  expect([await ofB.run(), await disabled()]).toEqual([[], ['notebooks', 'removed']]);
  expect([await ofA.run(), await disabled()]).toEqual([[], ['in-the-group', 'notebooks', 'removed']]);
});

test('every round of the job fails until a site that is cut off has confirmed the disabling', async () => {
  await using network = new VirtualNetwork();
  const [a, b] = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  await joinGroup(a, b);
  const job = await jobAt(a);
  await a.nodes[0].admin.createKey({ name: 'removed', policy: policyWith(job.id) });
  await sleep(2_000);
  await network.cut(machinesOf(a), machinesOf(b));
  const failures = [{ value: 'keys.removed', error: { message: expect.stringContaining('site b may still honor') } }];
  expect([await job.run(), await job.run()]).toMatchObject([failures, failures]);
  await network.heal();
  await expect.poll(job.run, { timeout: 60_000 }).toEqual([]);
  expect(await b.nodes[0].admin.listKeys({})).toMatchObject([{ state: 'disabled' }]);
  // A confirmed change is not repeated.
  await network.cut(machinesOf(a), machinesOf(b));
  expect(await job.run()).toEqual([]);
});
