/** Imports and publishes through a replica, whose home does the work. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { startUpstream } from './mirror-setup.ts';
import { readerOf } from './mirror-site.ts';

test('a replica forwards an import and a publication, and gets their files', { timeout: 180_000 }, async () => {
  await using upstream = await startUpstream();
  const [first, second] = [randomBytes(MiB).toString('hex'), randomBytes(MiB).toString('hex')];
  const pinned = await upstream.add('team/model', { weights: first });
  await using sites = await startJoinedSites(['home', 'replica'], upstream.settings);
  const { home, replica } = sites;
  for (const Bucket of ['hub', 'runs']) await home.client().createBucket({ Bucket });
  await home.client().putObject({ Bucket: 'runs', Key: 'step/weights', Body: second });
  await home.admin.replicateBucket({ bucket: 'hub', sites: ['replica'] });
  await home.admin.replicateBucket({ bucket: 'runs', sites: ['replica'] });
  const states = async () => (await replica.admin.listReplication({})).map(({ links }) => links[0]?.state);
  const untilInSync = () => expect.poll(states, { timeout: 60_000 }).toEqual(['in-sync', 'in-sync']);
  const run = (line: string) => runCommand([...line.split(' '), '--dir', replica.directory]);
  await untilInSync();

  expect((await run('hub import team/model')).last).toMatchObject({ state: 'imported' });
  const publish = async () => (await run('cp -r s3://runs/step hf://team/model')).last;
  await expect.poll(publish, { timeout: 60_000 }).toMatchObject({ state: 'done', objects: 1 });
  upstream.relay.failure = 'reset';
  const read = (revision: string) => readerOf(replica).text(`team/model/resolve/${revision}/weights`);
  await expect.poll(() => read('main'), { timeout: 60_000 }).toBe(second);
  expect(await read(pinned)).toBe(first);
});
