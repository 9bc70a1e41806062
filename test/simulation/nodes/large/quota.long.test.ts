/** Writers on 100 simulated nodes fill one bucket with a quota. In CI, quota-contention.test.ts replaces this test. */
import { expect, test } from 'vitest';
import { findBucket } from '../../../../src/store/catalog/buckets.ts';
import { quotaPagesFormatLevel, raiseFormatLevel } from '../../../../src/store/catalog/format-level.ts';
import { quotaUsage, setQuota } from '../../../../src/store/catalog/quotas.ts';
import { versionCodec, versionsIn } from '../../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../../src/store/catalog/stored.ts';
import { isFullRun } from '../../../../tools/long-share.ts';
import { sumOf } from '../meter.ts';
import type { Machine } from '../site/machine.ts';
import { blockBytes } from '../site/node.ts';
import { LargeSite } from './large-site.ts';
import { Writers } from './writers.ts';

const nodes = 100;
const objects = 50 * nodes;

test('writers on 100 nodes fill a quota exactly, and repeat fewer than a tenth of their commits', async ({
  annotate,
  skip,
}) => {
  if (!isFullRun) skip('only in a full run');
  const site = new LargeSite({ nodes });
  const { kv } = site.catalog;
  const writers = new Writers(site);
  const writeUntilRefused = async (machine: Machine) => {
    while (await writers.put(machine));
  };
  const { rows } = await site.run(async () => {
    await site.installInRacks();
    await site.bootQuietly();
    await writers.createBucket();
    await raiseFormatLevel(kv, quotaPagesFormatLevel);
    // The quota ends in the middle of an object.
    await setQuota(kv, writers.bucket, (objects + 1) * blockBytes - 1, { clock: site.world.clock });
    return site.measure(() => Promise.all(site.machines.map(writeUntilRefused)));
  });

  const { record } = await findBucket(kv, writers.bucket);
  expect(writers.failures).toMatchObject(Array(nodes).fill({ details: { reason: 'quota' } }));
  expect(writers.stored.size).toBe(objects);
  expect((await collectRecords(kv, versionCodec, versionsIn(record.id))).length).toBe(objects);
  expect(await quotaUsage(kv, record)).toEqual({ bytes: objects * blockBytes, objects });
  const { calls, conflicts } = sumOf(rows.filter(({ kind }) => kind === 'commit object' || kind === 'commit quota'));
  expect(calls).toBeGreaterThanOrEqual(objects);
  await annotate(`${conflicts} of ${calls} commits were repeated`);
  expect(conflicts / calls).toBeLessThan(0.1);
});
