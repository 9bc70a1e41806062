/** Two sites of three nodes with real processes, in which all nodes carry the blocks of large versions. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { MiB } from '../../../src/base/units.ts';
import { allParts } from '../../../src/store/catalog/uploads.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { Network, whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { command } from '../../support/linked-sites.ts';
import { clientOf, machinesOf, type SiteNode, untilInSync, watchingLogs } from '../../support/machine-sites.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { Balancer } from './carriers/balancer.ts';
import { partBytes, TwoSites } from './carriers/two-sites.ts';
import { WatermarkWatch } from './carriers/watermarks.ts';

const missing = whyNoNetwork() ?? whyNoEtcd();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const often = { ...patiently, interval: 100 };
const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0);

describe.skipIf(missing)(`every version arrives whole, and no watermark runs ahead${skipped}`, () => {
  const buckets = ['ordinary', 'with-standby'];
  const versionBytes = 4 * partBytes;
  let network: Network;
  let sites: TwoSites;

  // The tests share the sites. `beforeAll` cannot start them, because it does not allow `expect.poll`.
  beforeEach(async () => {
    if (network !== undefined) return;
    network = await Network.create();
    sites = await TwoSites.start(network);
    await sites.join();
    await sites.replicate('ordinary');
    await sites.replicate('with-standby', '--standby', 'replica');
    // With this limit, the four versions of a test need ten seconds.
    await command(sites.replica, 'site', 'limit', 'home', '8MiB');
  });
  afterAll(() => network?.[Symbol.asyncDispose]());

  /**
   * Writes a PUT and a multipart upload to each bucket, and strikes when a quarter of their bytes has crossed. `strike`
   * gets the node of the replica that has carried the most, apart from the coordinator. It returns the node that it has
   * killed, which stays down until the versions have been read. With `holdsWrites`, no write ends before `strike` has.
   */
  async function transferDuring(
    strike: (carrier: SiteNode) => Promise<SiteNode | undefined>,
    { holdsWrites = false } = {},
  ): Promise<void> {
    await Promise.all(sites.both.map(untilSafe));
    const standby = async () => (await sites.home.nodes[0].replication()).flatMap((each) => each.standby?.state ?? []);
    await expect.poll(standby, patiently).toEqual(['ready']);
    const coordinator = await sites.coordinatorOfReplica();
    const before = await sites.receivedBytes();
    const carried = async () => (await sites.receivedBytes()).map((bytes, at) => bytes - (before[at] ?? 0));
    const versions = buckets.flatMap((bucket) =>
      [false, true].map((isMultipart) => sites.newVersion(bucket, versionBytes, { isMultipart })),
    );
    await using watch = new WatermarkWatch(sites, versions);
    const strikeInTime = async () => {
      await expect.poll(async () => sum(await carried()), often).toBeGreaterThan(versionBytes);
      const bytes = await carried();
      const bytesOf = (node: SiteNode) => bytes[sites.replica.nodes.indexOf(node)] ?? 0;
      const others = sites.replica.nodes.filter((node) => node !== coordinator);
      const carrier = others.reduce((left, right) => (bytesOf(right) > bytesOf(left) ? right : left));
      expect(bytesOf(carrier), 'the bytes of the busiest carrier').toBeGreaterThan(0);
      const unfinished = new Set((await sites.lacking(versions)).map(({ bucket }) => bucket));
      expect(unfinished, 'the buckets that the fault strikes').toEqual(new Set(buckets));
      return await strike(carrier);
    };
    await watchingLogs(sites.both, {}, async () => {
      const striking = strikeInTime();
      const endAfter = holdsWrites ? Promise.allSettled([striking]).then(() => undefined) : undefined;
      const [victim] = await Promise.all([striking, ...versions.map((version) => sites.write(version, endAfter))]);
      const survivor = sites.replica.nodes.find((node) => node !== victim);
      try {
        await sites.untilArrived(versions, survivor);
        await sites.expectWhole(versions, survivor);
      } finally {
        await victim?.start();
      }
      for (const bucket of buckets) await untilInSync(sites.both, bucket);
      expect(watch.violations).toEqual([]);
      expect(watch.samplesWhileBehind).toBeGreaterThan(0);
    });
  }

  async function kill(node: SiteNode): Promise<SiteNode> {
    await node.machine.killPrograms();
    return node;
  }

  test("if the replica's coordinator is killed", () =>
    transferDuring(async () => kill(await sites.coordinatorOfReplica())));

  test('if a carrier is killed', () => transferDuring(kill));

  test('if a node of the source is killed', () => transferDuring(() => kill(present(sites.home.nodes[1], 'a node'))));

  async function collectEarlyData(): Promise<undefined> {
    await using closing = new AsyncDisposableStack();
    const kv = closing.adopt(await openCatalogAt(present(sites.replica.catalog, 'a catalog')), (open) => open.close());
    let mostCopies = 0;
    const collectedCopies = async () => {
      // All parts in this catalog are early parts, because no client uploads to the replica.
      const { entries } = await kv.range({ ...allParts, limit: 50 });
      if (entries.length > 0) await kv.commit({ delete: entries.map(({ key }) => key) });
      const copies = sum((await sites.replica.nodes[0].admin.status()).volumes.map(({ blocks }) => blocks));
      mostCopies = Math.max(mostCopies, copies);
      return mostCopies - copies;
    };
    // Each block has one MiB and three copies.
    await expect.poll(collectedCopies, patiently).toBeGreaterThan((3 * versionBytes) / MiB);
  }

  // The writes are held, because the collector waits for the running tasks, and a transfer could end before that.
  test('if the early parts are deleted, and their blocks are collected', () =>
    transferDuring(collectEarlyData, { holdsWrites: true }));

  // This test is the last, because it does not replace the disk.
  test('if a disk of the replica is lost', () =>
    transferDuring(async (carrier) => {
      await kill(carrier);
      const volumes = join(carrier.dir, 'volumes');
      await rm(join(volumes, present((await readdir(volumes))[0], 'a volume')), { recursive: true });
      await carrier.start();
      return undefined;
    }));
});

describe.skipIf(missing)(`behind one balancer address for each site${skipped}`, () => {
  const balancers = { home: new Balancer(9200), replica: new Balancer(9200) };
  let network: Network;
  let sites: TwoSites;
  /** The bytes that have left each node of the home for the replica, and those that each node there has received. */
  const crossed = (site: 'home' | 'replica') =>
    machinesOf(sites[site]).map(({ address }) => balancers.home.answeredBytes.get(address) ?? 0);

  beforeEach(async () => {
    if (network !== undefined) return;
    network = await Network.create();
    sites = await TwoSites.start(network, {
      home: { 'site-address': await balancers.home.listen(network.ownAddress) },
      replica: { 'site-address': await balancers.replica.listen(network.ownAddress) },
    });
    for (const site of ['home', 'replica'] as const)
      balancers[site].hosts = machinesOf(sites[site]).map(({ address }) => address);
    await sites.join();
    for (const bucket of ['copies', 'coded']) await sites.replicate(bucket);
    await command(sites.replica, 'bucket', 'placement', 'coded', '--erasure', '3+3', '--force');
    // The link learns of the code with its next commit, and would fetch a large version once more.
    const first = sites.newVersion('coded', 1);
    await sites.write(first);
    await sites.untilArrived([first]);
  });
  afterAll(async () => {
    for (const balancer of Object.values(balancers)) balancer[Symbol.dispose]();
    await network?.[Symbol.asyncDispose]();
  });

  test.each(['copies', 'coded'])('every node of both sites carries a share of the bucket "%s"', async (bucket) => {
    const versions = [1, 2, 3, 4].map(() => sites.newVersion(bucket, 64 * MiB));
    balancers.home.answeredBytes.clear();
    await Promise.all(versions.map((version) => sites.write(version)));
    await sites.untilArrived(versions);
    for (const site of ['home', 'replica'] as const) {
      const bytes = crossed(site);
      expect(Math.min(...bytes) / sum(bytes), `the least share of ${bytes.join()} in ${site}`).toBeGreaterThan(0.15);
      expect(sum(bytes) / (256 * MiB), 'how often each byte has crossed').toBeCloseTo(1, 1);
    }
  });

  test('the parts of an upload cross before its completion, and not again', async () => {
    const version = sites.newVersion('copies', 4 * partBytes, { isMultipart: true });
    const { bucket, key, content } = version;
    balancers.home.answeredBytes.clear();
    const completion = Promise.withResolvers<void>();
    const writing = sites.write(version, completion.promise);
    await expect.poll(() => sum(crossed('home'))).toBeGreaterThan(content.length);
    expect(await clientOf(sites.replica).get(bucket, key)).toBeUndefined();

    completion.resolve();
    await writing;
    await sites.untilArrived([version]);
    expect(sum(crossed('home'))).toBeLessThan(1.1 * content.length);
    expect((await clientOf(sites.replica).get(bucket, key))?.body.equals(content)).toBe(true);
  });

  test.each([
    { site: 'home', other: 'replica' },
    { site: 'replica', other: 'home' },
  ] as const)('the bandwidth limit of the $site holds for all nodes together', async ({ site, other }) => {
    const [limitBytesPerSecond, bytes] = [4 * MiB, 48 * MiB];
    await command(sites[site], 'site', 'limit', other, `${limitBytesPerSecond}B`);
    const version = sites.newVersion('copies', bytes);
    balancers.home.answeredBytes.clear();
    await sites.write(version);
    // The carriers learn the home's limit only from its first answers.
    await expect.poll(() => sum(crossed('home')), often).toBeGreaterThan(bytes / 3);
    const [startMs, crossedBefore] = [performance.now(), sum(crossed('home'))];
    await sites.untilArrived([version]);
    const bytesPerSecond = (1000 * (sum(crossed('home')) - crossedBefore)) / (performance.now() - startMs);
    await command(sites[site], 'site', 'limit', other, 'off');
    // A limit for each node alone would allow three times the rate.
    expect(bytesPerSecond / limitBytesPerSecond).toBeLessThan(1.5);
  });
});
