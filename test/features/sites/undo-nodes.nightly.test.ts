/** Undoes deletes from a site of three nodes, and then into it as the home. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { AdminClient } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';

const bucket = 'runs';

test('any node undoes deletes, and kept versions are no differences', async () => {
  await using running = new AsyncDisposableStack();
  const a = running.use(await TestSite.start('a', { volumes: 1, keepDeletedMs: 0, collectPeriodMs: 1_000 }));
  const b = running.use(await startDevSite('--keep-deleted', '0ms', '--collect-period', '1s'));
  const [first, second, third] = b.nodes;
  await first.admin.joinSite({ invitation: (await a.admin.inviteSite({ name: 'b', as: 'a' })).invitation });
  const atA = running.use(new S3Client({ ...a.server.credentials, endpoint: a.server.endpoint }));
  const inB = b.nodes.map((node) => node.clientWith(a.server.credentials));
  const verify = async (admin: Pick<AdminClient, 'verifySites'>) =>
    (await Array.fromAsync(admin.verifySites({}))).at(-1);
  const parts = [randomBytes(5 * MiB), randomBytes(100)];
  const undo = async (admin: Pick<AdminClient, 'undoDeletes'>) => {
    const last = (await Array.fromAsync(admin.undoDeletes({ bucket, prefix: '', sinceMs: 0 }))).at(-1);
    expect(last).toMatchObject({ restored: 1, failed: 0 });
    for (const client of [atA, ...inB])
      expect((await client.get(bucket, 'model'))?.body.equals(Buffer.concat(parts))).toBe(true);
  };

  await atA.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b'] });
  await atA.putParts(bucket, 'model', parts);
  expect(await verify(first.admin)).toMatchObject({ state: 'equal', versions: 1 });
  await atA.delete(bucket, 'model');
  expect(await verify(second.admin)).toMatchObject({ state: 'equal', versions: 0 });
  await expect.poll(async () => (await a.admin.status()).volumes[0]?.blocks, patiently).toBe(0);
  await undo(third.admin);

  await second.admin.takeOverBucket({ bucket });
  await inB[2]?.delete(bucket, 'model');
  await undo(a.admin);
  expect(await verify(a.admin)).toMatchObject({ state: 'equal', versions: 1 });
});
