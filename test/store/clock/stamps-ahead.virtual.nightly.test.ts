/** Two sites whose stamps are a year ahead of their clocks, because of one write with a wrong date. */

import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { GiB } from '../../../src/base/units.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { command, startLinkedSites } from '../../support/linked-sites.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { bucket, configure, waiting } from './dated-objects.ts';
import { WallClock } from './wall-clock.ts';

const rules = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter>
  <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>`;

test('an expiration does not hide a later write of the other site', async () => {
  const clock = new WallClock();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-stamps-'));
  using link = new SlowLink({ bytesPerSecond: GiB, delayMs: 1 });
  await using sites = await startLinkedSites(folder, link, []);
  const { home, replica } = sites;
  using first = new S3Client(home.dev.ready);
  using other = new S3Client({ ...home.dev.ready, endpoint: replica.dev.ready.endpoint });
  await first.createBucket(bucket);
  await first.enableVersioning(bucket);
  await command(home, 'bucket', 'replicate', bucket, '--sites', 'replica', '--multi-primary');
  clock.set(365 * 24);
  await first.put(bucket, 'unrelated', Buffer.from('wrong date'));
  clock.set(0);
  await first.put(bucket, 'key', Buffer.from('old'));
  await expect.poll(() => other.get(bucket, 'key'), waiting).toBeDefined();

  link.cut('reset');
  await home.dev.end();
  clock.set(3 * 24);
  await other.put(bucket, 'key', Buffer.from('new'));
  await using restarted = await startDev(home.dir, ...home.flags);
  using client = new S3Client(restarted.ready);
  await configure(client, 'lifecycle', rules);
  await expect.poll(() => client.get(bucket, 'key'), waiting).toBeUndefined();
  link.heal();
  await expect.poll(() => client.listVersions(bucket), waiting).toHaveLength(4);
  expect((await client.get(bucket, 'key'))?.body.toString()).toBe('new');
});
