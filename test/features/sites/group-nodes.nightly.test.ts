/** The nodes of `copyset dev --nodes` share a generated root key, which changes when their site joins a group. */
import { expect, test } from 'vitest';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { untilSafe } from '../../support/until-safe.ts';

test("all nodes switch to the group's root key, even one that was down", async () => {
  await using a = await TestSite.start('a');
  await using b = await startDevSite();
  const [first, second, third] = b.nodes;
  await third.kill('SIGTERM');
  await second.admin.joinSite({ invitation: (await a.admin.inviteSite({ name: 'b', as: 'a' })).invitation });
  for (const node of [first, second]) await node.clientWith(a.server.credentials).createBucket(`at-${node.name}`);
  await expect(first.s3.createBucket('with-old-key')).rejects.toThrow();

  await b.restartNodes();
  await third.clientWith(a.server.credentials).createBucket('after-restart');
  await expect.poll(async () => (await a.admin.listSites()).sites[1]?.addresses, patiently).toHaveLength(3);
  await untilSafe(b);
});
