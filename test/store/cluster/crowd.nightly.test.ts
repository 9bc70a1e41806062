/**
 * Crowds of clients are delayed, but neither fail nor cost a node its lease.
 *
 * @module-tag alone
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { listPage, runCrowd } from '../../support/crowd/clients.ts';
import { type CrowdSite, startSite } from '../../support/crowd/site.ts';
import { sized } from '../../support/size.ts';

const timeout = 600_000;
const withoutRetries = { maxAttempts: 1 };

for (const catalog of ['etcd', 'postgres'] as const) {
  const missing = catalog === 'etcd' ? whyNoEtcd() : whyNoPostgres();

  describe.skipIf(missing !== undefined)(`on ${catalog}${missing ? `, skipped: ${missing}` : ''}`, { timeout }, () => {
    const stack = new AsyncDisposableStack();
    let site: CrowdSite;

    beforeAll(async () => {
      site = await startSite(stack, { catalog, objects: sized({ sample: 20_000, full: 400_000 }) });
      await site.client(0).createBucket({ Bucket: 'other' });
    }, timeout);
    afterEach(async () => expect(await site.metric('copyset_lease_lapses_total'), site.log()).toEqual([0, 0, 0]));
    afterAll(() => stack.disposeAsync());

    test.each([
      { clients: 32, nodes: 1 },
      { clients: 256, nodes: 3 },
    ])('$clients clients list on $nodes of the nodes, and neither they nor a bystander retry', async (row) => {
      const bystander = site.client(2, withoutRetries);
      const clients = Array.from({ length: row.clients }, (_, at) => site.client(at % row.nodes, withoutRetries));
      const results: unknown[] = [];
      for (const s3 of clients)
        void listPage(s3).then(
          () => results.push('listed'),
          (error) => results.push(String(error)),
        );
      while (results.length < clients.length) {
        await bystander.putObject({ Bucket: 'other', Key: 'key', Body: 'text' });
        expect(await bystander.listObjectsV2({ Bucket: 'other' })).toMatchObject({ KeyCount: 1 });
      }
      expect(new Set(results)).toEqual(new Set(['listed']));
    });

    test('clients that start at the same moment list, read and write', async () => {
      expect(await runCrowd(site, sized({ sample: 100, full: 1_000 }))).toEqual([]);
    });
  });
}
