/** A command that removes a site or an edge succeeds only when the remaining sites know of that. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';

test.each([
  { kind: 'site', first: 'c', second: 'd' },
  { kind: 'edge', first: 'near', second: 'far' },
])('$kind rm names a site that has not heard of it, also when it is repeated', async ({ kind, first, second }) => {
  await using sites = await startJoinedSites(['a', 'b', 'c', 'd']);
  const { a, b, c } = sites;
  await a.client().createBucket({ Bucket: 'bucket' });
  for (const name of ['near', 'far']) await a.admin.addEdge({ name, buckets: ['bucket'] });
  await sleep(5_000);
  const remove = (name: string) => runHere(kind, 'rm', name, '--yes', '--dir', a.directory);
  // The site that is removed need not answer.
  if (kind === 'site') await c.stop();
  expect(await remove(first)).toMatchObject({ code: 0 });

  await b.stop();
  const unconfirmed = { code: 3, err: expect.stringContaining(`site b may still honor ${kind} ${second}`) as unknown };
  expect(await remove(second)).toMatchObject(unconfirmed);
  expect(await remove(second)).toMatchObject(unconfirmed);
  await b.start();
  expect(await remove(second)).toMatchObject({ code: 2, err: expect.stringContaining(`no ${kind} ${second}`) });
});
