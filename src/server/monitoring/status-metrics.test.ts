import { expect, test } from 'vitest';
import { bucket, status } from '../../../test/support/admin-data.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { Feature, Report } from '../../api/admin/feature.ts';
import type { ServiceParts } from '../../api/admin/service-parts.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { issue } from '../../clients/admin/issues.ts';
import { statusMetrics } from './status-metrics.ts';

const aboutSite = () => Promise.reject(new Error('only a few nodes may read the state of the site'));

/** The parts of a node that does not report the site, and whose only feature says this about the node. */
async function partsWith(report: Report): Promise<ServiceParts> {
  const feature: Feature = { service: {}, report: aboutSite, ownReport: async () => report };
  const parts = {
    storage: await startMemoryStorage({ volumes: 3 }),
    cluster: { name: 'node4', nodes: [] },
    identity: { version: '1' },
    observations: () => ({ diskErrors: [] }),
    date: {},
    history: { missing: [] },
    features: [feature],
    serving: () => 'serving',
  };
  return parts as unknown as ServiceParts;
}

async function partsOfReporter(): Promise<ServiceParts> {
  return {
    ...(await partsWith({ fields: {} })),
    cluster: { name: 'node1', nodes: [{ name: 'node1', isLive: true, heartbeat: {}, lease: {} }] },
  } as unknown as ServiceParts;
}

async function scrapeWith(report: Report): Promise<string[]> {
  const metrics = new MetricRegistry();
  const service = { status: aboutSite, listBuckets: aboutSite };
  await statusMetrics(metrics, systemClock).refresh(service, await partsWith(report));
  return metrics.print().split('\n');
}

test('every node exports the faults that no other node can see', async () => {
  const run = { unreadable: 0, isOverdue: false };
  const lines = await scrapeWith({
    fields: {
      arbiter: { url: 'etcd://arbiter', failure: 'no answer' },
      receivedBytes: { paris: 5 },
      backups: { url: 's3://backups', nowMs: 0, missingKeys: ['old'], backup: run, drill: run },
    },
    issues: [issue('site.failed', {}, 'The port is in use.'), issue('cache.failed', {}, 'Only a warning.')],
  });
  expect(lines).toContain('copyset_scrape_failures_total 0');
  expect(lines).toContain('copyset_arbiter_up 0');
  expect(lines).toContain('copyset_backup_missing_keys 1');
  expect(lines).toContain('copyset_site_received_bytes{peer="paris"} 5');
  expect(lines).toContain('copyset_problems 1');
});

test('a node that has not read the state of the site does not claim that there are no problems', async () => {
  const lines = await scrapeWith({ fields: {} });
  expect(lines).toContain('copyset_encryption_key_problems 0');
  expect(lines).not.toContain('copyset_problems 0');
});

test('a slow status does not hide the other metrics, and reaches the next scrape', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const parts = await partsOfReporter();
  const metrics = new MetricRegistry();
  const gauges = statusMetrics(metrics, clock);
  const service = { status: () => clock.sleep(20_000).then(() => status), listBuckets: async () => [bucket] };
  const scrapeAfter = async (ms: number) => {
    const scrape = clock.sleep(ms).then(() => gauges.refresh(service, parts));
    await time.run(scrape, 3_600_000, 'a scrape');
    const names = ['build_info', 'bucket_bytes', 'catalog_revision'];
    return names.filter((name) => metrics.print().includes(`\ncopyset_${name}`));
  };
  expect(await scrapeAfter(0)).toEqual(['build_info', 'bucket_bytes']);
  expect(await scrapeAfter(30_000)).toContain('catalog_revision');
  expect(await scrapeAfter(600_000)).not.toContain('catalog_revision');
  expect(metrics.print()).toContain('copyset_scrape_failures_total 3');
});

test('a status that has failed is aborted, so that its other reads do not pile up', async () => {
  let signal: AbortSignal | undefined;
  const fail = async (_: unknown, call?: CallOptions) => {
    signal = call?.signal;
    throw new Error('one part has failed');
  };
  const service = { status: fail, listBuckets: async () => [] };
  await statusMetrics(new MetricRegistry(), systemClock).refresh(service, await partsOfReporter());
  expect(signal?.aborted).toBe(true);
});
