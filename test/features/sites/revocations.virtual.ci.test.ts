/** Keys and roles are revoked while a site is cut off. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { policy } from '../../api/admin/remote-store.ts';
import { S3Client } from '../../support/client.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { machinesOf, type Site, startSite } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const everything = policy({ Action: 's3:*', Resource: '*' });
const soon = { timeout: 30_000, interval: 500 };

/** Site a is the group's home. */
async function startGroup(network: VirtualNetwork) {
  const start = (name: string) => startSite(network, { name });
  const sites = await Promise.all([start('a'), start('b'), start('c')]);
  const [a, b, c] = sites;
  for (const guest of [b, c]) await joinGroup(a, guest);
  const { admin } = a.nodes[0];
  const create = (name: string) => admin.createKey({ name, policy: everything });
  const keys = { ann: await create('ann'), bob: await create('bob') };
  await admin.createRole({ name: 'ops', policy: everything });
  const honoring = async ({ accessKeyId, secretAccessKey }: AccessKey) => {
    const names = sites.map(async ({ name, nodes: [{ target }] }) => {
      using client = new S3Client({ endpoint: target.endpoint, accessKeyId, secretAccessKey });
      return (await client.ask({ method: 'GET', target: '/' })).status === 200 ? name : '';
    });
    return (await Promise.all(names)).join('');
  };
  await sleep(2_000);
  expect(await honoring(keys.bob)).toBe('abc');
  return { a, b, c, admin, honoring, ...keys };
}

async function run({ dir }: Site, line: string) {
  const { code, err } = await runWithText([...line.split(' '), '--dir', dir]);
  return [code, /sites? [a-c, ]+ may/.exec(err)?.[0] ?? err];
}

test('the home names a site that is cut off, until that has the revocation', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c, honoring, ann, bob } = await startGroup(network);
  await network.cut(machinesOf(c), machinesOf(a, b));
  const remove = `key rm ${ann.accessKeyId} --yes`;
  const lines = [remove, `key set ${bob.accessKeyId} --disable`, 'role set ops --end-sessions'];
  const unconfirmed = [3, 'site c may'];
  expect(await Promise.all(lines.map((line) => run(a, line)))).toEqual(lines.map(() => unconfirmed));
  expect([await honoring(ann), await honoring(bob)]).toEqual(['c', 'c']);
  const again = [run(a, remove), run(b, remove), run(a, 'role rm ops --yes')];
  expect(await Promise.all(again)).toEqual(again.map(() => unconfirmed));
  expect(await run(a, 'key rm MISTYPED --yes')).toEqual([2, expect.stringContaining('does not exist')]);

  await network.heal();
  await expect.poll(() => run(a, remove), soon).toEqual([0, '']);
  expect(await run(a, 'role rm ops --yes')).toEqual([0, '']);
  for (const [site, line] of [
    [a, 'role rm mistyped --yes'],
    [b, remove],
  ] as const)
    expect(await run(site, line)).toEqual([2, expect.stringContaining('does not exist')]);
  expect([await honoring(ann), await honoring(bob)]).toEqual(['', '']);
});

test('without the home, a revocation reaches the other sites at once, and the home when it returns', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c, admin, honoring, ann, bob } = await startGroup(network);
  await network.cut(machinesOf(a), machinesOf(b, c));
  const switchBob = (site: Site, to: string) => run(site, `key set ${bob.accessKeyId} --${to}`);
  const results = [run(b, `key rm ${ann.accessKeyId} --yes`), switchBob(b, 'disable'), run(c, 'role rm ops --yes')];
  expect(await Promise.all(results)).toEqual(results.map(() => [3, 'site a may']));
  expect([await honoring(ann), await honoring(bob)]).toEqual(['a', 'a']);
  expect(await switchBob(b, 'enable')).toEqual([3, expect.stringContaining('Enable it at site a')]);
  await b.nodes[0].machine.killPrograms();

  // Site c tells the home, and what the restarted site b still lists does not undo the later enabling.
  await network.heal();
  await expect.poll(() => admin.listRoles({}), soon).toEqual([]);
  await expect.poll(() => admin.listKeys({}), soon).toMatchObject([{ name: 'bob', state: 'disabled' }]);
  expect(await switchBob(a, 'enable')).toEqual([0, '']);
  await b.nodes[0].start();
  await sleep(5_000);
  expect([await honoring(ann), await honoring(bob)]).toEqual(['', 'abc']);

  expect([await switchBob(c, 'disable'), await honoring(bob)]).toEqual([[0, ''], '']);
  expect([await run(b, `key rm ${bob.accessKeyId} --yes`), await admin.listKeys({})]).toEqual([[0, ''], []]);
});

test('a site that takes over makes the revocations that were waiting for the old home', async () => {
  await using network = new VirtualNetwork();
  const { a, b, c, ann } = await startGroup(network);
  await network.cut(machinesOf(b), machinesOf(a, c));
  expect(await run(b, `key rm ${ann.accessKeyId} --yes`)).toEqual([3, 'sites a, c may']);
  await b.nodes[0].admin.takeOverGroup({ force: true });
  expect(await b.nodes[0].admin.listKeys({})).toMatchObject([{ name: 'bob' }]);
});
