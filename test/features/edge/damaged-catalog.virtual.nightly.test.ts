import { join } from 'node:path';
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, whenReady } from '../../support/dev-process.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { damageRecords, loseRecords } from '../../support/sqlite-damage.ts';
import { TestEdge } from '../../support/test-edge.ts';

test('an edge replaces its damaged catalog, at the start and while it runs', async () => {
  await using site = await TestSite.start('main');
  await site.admin.createBucket({ bucket: 'models' });
  await site.client().putObject({ Bucket: 'models', Key: 'weights', Body: 'content' });
  await using edge = await TestEdge.start(site.admin, 'near', ['models']);
  await edge.stop();
  const database = join(edge.directory, 'catalog.sqlite');
  loseRecords(database, 'weights');

  const ports = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
  await using running = await whenReady(
    new CopysetProgram(['edge', 'serve', '--json', '--dir', edge.directory, ...ports]),
  );
  using client = new S3Client({ ...running.ready, ...edge.grant });
  const expectListed = () =>
    expect.poll(() => client.list('models'), { timeout: 60_000 }).toMatchObject([{ key: 'weights' }]);
  await expectListed();

  damageRecords(database, 'weights');
  await expectListed();
  await expect.poll(() => running.err).toContain('Restarting the edge');
  expect((await client.get('models', 'weights'))?.body.toString()).toBe('content');
  expect(await running.end()).toBe(0);
});
