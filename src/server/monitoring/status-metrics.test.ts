import { expect, test } from 'vitest';
import { bucket, status } from '../../../test/support/admin-data.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { issue } from '../../contracts/admin/issues.ts';
import type { Feature, Report } from '../../store/admin/feature.ts';
import type { ServiceDependencies } from '../../store/admin/service-dependencies.ts';
import { statusMetrics } from './status-metrics.ts';

const aboutSite = () => Promise.reject(new Error('only a few nodes may read the state of the site'));
const clocks = { isWrong: () => false };

/** The dependencies of a node that does not report the site, and whose features say this about the node. */
async function depsWith(...reports: readonly Promise<Report>[]): Promise<ServiceDependencies> {
  const features = reports.map((report): Feature => ({ service: {}, report: aboutSite, ownReport: () => report }));
  const deps = {
    storage: await startMemoryStorage({ volumes: 3 }),
    cluster: { name: 'node4', nodes: [], clocks },
    identity: { version: '1' },
    observations: () => ({ diskErrors: [] }),
    dataKey: new Uint8Array(32),
    catalog: { readOnlyIssue: () => undefined },
    volumeMonitor: { outageOf: () => undefined },
    catalogScrubber: {},
    date: {},
    history: { missing: [] },
    tiers: [],
    features,
    serving: () => 'serving',
  };
  return deps as unknown as ServiceDependencies;
}

async function depsOfReporter(...reports: readonly Promise<Report>[]): Promise<ServiceDependencies> {
  return {
    ...(await depsWith(...reports)),
    cluster: { name: 'node1', nodes: [{ name: 'node1', isLive: true, heartbeat: {}, lease: {} }], clocks },
  } as unknown as ServiceDependencies;
}

test('every node exports the faults that no other node can see', async () => {
  const report = {
    fields: { arbiter: { url: 'etcd://arbiter', failure: 'no answer' }, receivedBytes: { paris: 5 } },
    issues: [issue('site.failed', {}, 'The port is in use.'), issue('mirror.upstream_failed', {}, 'Only a warning.')],
  };
  const metrics = new MetricRegistry();
  const gauges = statusMetrics(metrics, systemClock);
  await gauges.refresh({ status: aboutSite, listBuckets: aboutSite }, await depsWith(Promise.resolve(report)));
  const lines = metrics.print().split('\n');
  expect(lines).toContain('copyset_scrape_failures_total 0');
  expect(lines).toContain('copyset_arbiter_up 0');
  expect(lines).toContain('copyset_site_received_bytes{peer="paris"} 5');
  expect(gauges.issues()).toEqual(report.issues);
});

test('a node exports the storage engine that it cannot reach', async () => {
  const deps = await depsWith();
  const volume = deps.storage.registry.all()[1]?.entry.id;
  const volumeMonitor = { outageOf: (id: string) => (id === volume ? { sinceMs: 0 } : undefined) };
  const gauges = statusMetrics(new MetricRegistry(), systemClock);
  await gauges.refresh({ status: aboutSite, listBuckets: aboutSite }, Object.assign(deps, { volumeMonitor }));
  expect(gauges.issues()).toMatchObject([{ code: 'volume.offline', about: { volume } }]);
});

test('a catalog that hangs hides no issue that the node knows without it', async () => {
  const time = new SimTime();
  const hanging = new Promise<never>(() => undefined);
  const rival = Promise.resolve({ fields: {}, issues: [issue('site.duplicate', {}, 'This site is running twice.')] });
  const deps = {
    ...(await depsOfReporter(hanging, rival)),
    catalogScrubber: { knowsDamage: true },
  } as ServiceDependencies;
  const gauges = statusMetrics(new MetricRegistry(), time.clock());
  await time.run(gauges.refresh({ status: () => hanging, listBuckets: () => hanging }, deps), 10_000, 'a scrape');
  expect(gauges.issues().map(({ code }) => code)).toEqual(['site.duplicate', 'catalog.damaged']);
});

test('a slow status does not hide the other metrics, and reaches the next scrape', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const deps = await depsOfReporter();
  const metrics = new MetricRegistry();
  const gauges = statusMetrics(metrics, clock);
  const service = { status: () => clock.sleep(20_000).then(() => status), listBuckets: async () => [bucket] };
  const scrapeAfter = async (ms: number) => {
    const scrape = clock.sleep(ms).then(() => gauges.refresh(service, deps));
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
  await statusMetrics(new MetricRegistry(), systemClock).refresh(service, await depsOfReporter());
  expect(signal?.aborted).toBe(true);
});
