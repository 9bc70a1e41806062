/** Only the catalog can tell whether an unreadable block is needed. For garbage, no node should have to scan it. */
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { allTrash } from '../../../src/store/catalog/records/trash.ts';
import { countQueuedRepairs, enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { readTrash } from '../../../src/store/catalog/trash.ts';
import { copysetOf } from '../../../src/store/layout/layout.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { sealBlock } from '../../../src/store/volume/stored-form.ts';
import { layoutAt, waiting } from './operated-site.ts';
import { startVirtualNodes, type VirtualNode } from './virtual-nodes.ts';

/** Jobs are numbered in the order of their start, and those that have ended can still be followed. */
async function hasSearched({ admin }: VirtualNode): Promise<boolean> {
  const exists = (job: string) => Array.fromAsync(admin.followJob({ job })).then(Boolean, () => false);
  for (let number = 1; number <= 100; number++) if (await exists(`loss-search-${number}`)) return true;
  return false;
}

test('garbage without a copy leaves the repair queue long before the next collection, without a search', async () => {
  await using site = await startVirtualNodes(3);
  const [{ s3 }] = site.nodes;
  const kv = await openCatalogAt(site.catalog);
  onTestFinished(() => kv.close());
  await s3.createBucket('models');
  for (const version of [1, 2]) await s3.put('models', 'weights', randomBytes(version * 50_000));
  await expect.poll(() => readTrash(kv, { ...allTrash, limit: 1 }), waiting).toHaveLength(1);

  // A comparison queues such entries if it lists the holders of a block while the collector deletes it.
  const layout = await layoutAt(site.catalog);
  const blocks = Array.from({ length: 30 }, (_, at) => sealBlock([Uint8Array.of(at)], 3).address);
  const entries = blocks.map((block, at) => ({ ...block, volumes: copysetOf(layout, block.name).slice(at % 3) }));
  await enqueueRepairs(kv, entries, Date.now());
  await vi.waitUntil(async () => {
    await Promise.all(site.nodes.map(({ admin }) => admin.status()));
    return (await countQueuedRepairs(kv)) === 0;
  }, waiting);
  expect(await Promise.all(site.nodes.map(hasSearched))).toEqual([false, false, false]);
});
