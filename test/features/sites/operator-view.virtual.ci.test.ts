/** What operators are told about limits, backlogs, plans and losses is true, in every site. */
import { expect, test } from 'vitest';
import { joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'runs';
const patiently = { timeout: 30_000, interval: 250 };

const copyset = async ({ dir }: SiteNode, line: string) =>
  (await runWithText(line.split(' '), { COPYSET_DIR: dir })).out;
const linksAt = async ({ admin }: SiteNode) => (await admin.listReplication())[0]?.links;

/** Site a is the home of a bucket with three objects, and the other two are in sync. */
async function startThree(network: VirtualNetwork): Promise<Record<'a' | 'b' | 'c', SiteNode>> {
  const start = (name: string) => startSite(network, { name });
  const sites = await Promise.all([start('a'), start('b'), start('c')]);
  const [a, b, c] = [sites[0].nodes[0], sites[1].nodes[0], sites[2].nodes[0]];
  await joinGroup(sites[0], sites[1]);
  await joinGroup(sites[0], sites[2]);
  await a.client.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b', 'c'] });
  await expect.poll(() => linksAt(a), patiently).toMatchObject([{ state: 'in-sync' }, { state: 'in-sync' }]);
  for (const key of ['one', 'two', 'three']) await a.client.put(bucket, key, Buffer.from(key));
  await expect.poll(() => linksAt(a), patiently).toMatchObject([{ state: 'in-sync' }, { state: 'in-sync' }]);
  return { a, b, c };
}

test('both ends of a link show its limits, and who has set them', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c } = await startThree(network);
  await copyset(a, 'site limit b 10MiB');
  await expect.poll(() => copyset(b, 'site ls'), patiently).toContain('MiB/s (set by a)');
  expect(await copyset(b, 'site limit a 20MiB')).toMatch(/10\S* MiB\/s \(set by a\), 20\S* MiB\/s \(set by b\)/);
  expect(await copyset(c, 'site ls')).not.toContain('set by');
  await copyset(a, 'site limit b off');
  await expect.poll(() => copyset(b, 'site ls'), patiently).not.toContain('set by a');
});

test('after a forced failover, the backlog of the old home is unknown until it is back', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await startThree(network);
  await a.stop();
  await b.admin.takeOverBucket({ bucket, force: true });
  const linkTo = async (site: string) => (await linksAt(b))?.find(({ to }) => to === site);
  expect(await linkTo('a')).toMatchObject({ pendingChanges: 0, pendingBytes: 0, isPendingUnknown: true });
  expect(await linkTo('c')).not.toHaveProperty('isPendingUnknown');
  await expect.poll(() => linkTo('c'), patiently).toMatchObject({ state: 'in-sync' });
  const status = await copyset(b, 'status');
  expect(status).toContain('backlog unknown');
  expect(status).not.toContain('pending');

  await a.start();
  await copyset(a, 'failback --stay');
  await expect.poll(() => linkTo('a'), patiently).toMatchObject({ state: 'in-sync' });
  expect(await linkTo('a')).not.toHaveProperty('isPendingUnknown');
});

test('a failover is refused, even with force, if its plan is no longer the confirmed one', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c } = await startThree(network);
  const readPlanId = async () => (await Array.fromAsync(b.admin.failOver({ from: 'a', dryRun: true })))[0]?.planId;
  const force = (planId: string | undefined) => Array.fromAsync(b.admin.failOver({ from: 'a', force: true, planId }));
  await a.stop();
  const planId = await readPlanId();
  await c.stop();
  await expect(force(planId)).rejects.toMatchObject({ code: 'conflict' });
  expect(await b.admin.listReplication()).toMatchObject([{ home: 'a' }]);
  await force(await readPlanId());
  expect(await b.admin.listReplication()).toMatchObject([{ home: 'b' }]);
});

test('refusals name every loss, and their advice reads well without its command', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c } = await startThree(network);
  const refusal = await b.admin.stopReplicating({ bucket }).then(String, ({ details }) => details.losses.join(' '));
  expect(refusal).toContain('take over from it instead (run `copyset failover --from a`)');

  for (const { admin } of [a, b, c]) await admin.stopReplicating({ bucket, force: true });
  const losses = ['b', 'c'].map((site) => expect.stringContaining(`Site ${site} has an independent bucket runs`));
  await expect(a.admin.replicateBucket({ bucket, sites: ['b', 'c'] })).rejects.toMatchObject({ details: { losses } });
});
