/** The command `bucket quota` in a protected pair. test/simulation/sites/shared-quota.ci.test.ts has the hard cases. */
import { expect, test } from 'vitest';
import type { SiteNode } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, patiently, rolesAt, startPair, statusOf } from './protected-pair.ts';

const limit = ({ dir }: SiteNode, size: string) => runWithText(['bucket', 'quota', 'runs', size], { COPYSET_DIR: dir });

test('the home sets the quota of both sites, and the bucket can be deleted once it has removed it', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await east.client.createBucket('runs');
  await expect.poll(() => rolesAt(west, 'runs'), patiently).toBe(ofEast);

  await limit(east, '1MiB');
  expect(await west.admin.listBuckets({})).toMatchObject([{ name: 'runs', quotaBytes: 2 ** 20 }]);
  expect((await limit(west, 'none')).err).toContain('home site east');
  expect(await statusOf(west, 'DELETE', 'runs')).toBe(409);

  await limit(east, 'none');
  expect(await statusOf(east, 'DELETE', 'runs')).toBe(204);
  expect(await west.admin.listBuckets({})).toEqual([]);
});
