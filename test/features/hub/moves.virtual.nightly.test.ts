/** Moves the home of a bucket back and forth while clients commit through both sites. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { hubEndpoint, repositoryKey } from '../../../src/contracts/hub/layout.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { model } from './read-requests.ts';
import { keysBelow } from './revisions-over-s3.ts';
import { lines, Uploader } from './uploader.ts';

test('planned moves lose no acknowledged commit, and a refused one can be repeated', { timeout: 180_000 }, async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.client().createBucket({ Bucket: 'bucket' });
  await a.admin.replicateBucket({ bucket: 'bucket', sites: ['b'] });
  const hubAt = (site: typeof a) => new Uploader(hubEndpoint(site.server.endpoint, 'bucket'), a.server.credentials);
  await hubAt(a).create();
  await expect.poll(() => keysBelow(b.client(), repositoryKey(model)), { timeout: 60_000 }).toHaveLength(1);
  const expected: Record<string, string> = {};
  const failures: string[] = [];
  let isMoving = true;
  const commitAt = async (site: typeof a, name: string) => {
    for (let round = 0; isMoving; round++) {
      const files = { [`${name}/1`]: `${round}`, [`${name}/2`]: `${round}` };
      const send = () => hubAt(site).commit(Object.entries(files).map(([path, text]) => lines.file(path, text)));
      for (let reply = await send(); reply.status !== 200; reply = await send()) {
        failures.push(`${reply.status} ${reply.body.error}`);
        await sleep(20);
      }
      Object.assign(expected, files);
    }
  };
  const move = async () => {
    for (const site of [b, a, b, a]) {
      const before = expected['b/1'];
      await expect.poll(() => expected['b/1'], { timeout: 60_000 }).not.toBe(before);
      await site.admin.takeOverBucket({ bucket: 'bucket' });
    }
  };
  await Promise.all([commitAt(a, 'a'), commitAt(b, 'b'), move().finally(() => (isMoving = false))]);
  for (const site of [a, b])
    await expect.poll(async () => (await hubAt(site).read())?.files, { timeout: 60_000 }).toEqual(expected);
  expect(failures.filter((each) => !each.startsWith('503 '))).toEqual([]);
});
