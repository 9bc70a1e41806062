/**
 * Delta Lake writers in both sites of a multi-primary bucket append to one table, while the sites are partitioned again
 * and again and the home moves once. A writer stores its data file in its own site, and commits with a conditional PUT,
 * which the home decides. Before each short partition, the other site crashes in the middle of a commit.
 *
 * During each partition, the table must be readable in both sites, so no commit may arrive before its data file. At the
 * end, both sites must have every row once, and one commit for each. `COPYSET_SEED=N` chooses other faults and switches
 * versioning, and `COPYSET_TRACE=1` prints each step.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Random, seededRandom, shuffled } from '../../../src/base/random.ts';
import type { PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { dataLibraries } from '../../api/s3/stock-clients/support/data-libraries.ts';
import { Network, type SiteNetwork } from '../../store/cluster/machines/network.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { command, joinGroup } from '../../support/linked-sites.ts';
import {
  clientOf,
  machinesOf,
  type Site,
  startSite,
  untilInSync,
  watchingLogs,
  whyNoSites,
} from '../../support/machine-sites.ts';
import { seedsToRun, trace } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { bucket, createTable, nextCommitFrom, readTable, TableWriter } from './delta-lake/table.ts';

/** `dropPackets` drops only what the home sends. */
const methods = ['cut', 'removeRoutes', 'dropPackets'] as const;
/** The longest partitions outlast the connections between the sites. The sample has every method and every duration. */
const partitions = [
  ...methods.map((how) => ({ how, ms: 0 })),
  ...methods.flatMap((how) => [8_000, 35_000, 0].map((ms) => ({ how, ms }))),
].slice(0, sized({ sample: 5, full: 12 }));
type Partition = (typeof partitions)[number];

const writersPerSite = sized({ sample: 1, full: 2 });

type Lake = {
  readonly tool: PythonTool;
  readonly network: SiteNetwork;
  readonly sites: readonly [Site, Site];
  readonly random: Random;
};

/** Waits until each writer has made more commits. */
async function progress(writers: readonly TableWriter[]): Promise<void> {
  const goals = writers.map((writer) => ({ writer, goal: writer.committed.length + 2 }));
  for (const { writer, goal } of goals) {
    const options = { ...patiently, interval: 20, message: `the commits of a writer in ${writer.site.name}` };
    await expect.poll(() => writer.committed.length, options).toBeGreaterThanOrEqual(goal);
  }
}

async function partition(lake: Lake, home: Site, writers: readonly TableWriter[], { how, ms }: Partition) {
  const { tool, network, sites, random } = lake;
  const other = sites.find((site) => site !== home) as Site;
  // Before a short partition, the other site crashes just after one of its commits, so that the answer is lost.
  const crashing = ms === 0 ? other.nodes : [];
  await (ms === 0 ? nextCommitFrom(other, home) : wait(random.integer(500)));
  for (const { machine } of crashing) await machine.killPrograms();
  trace(`${how} for at least ${ms} ms, with the home in ${home.name}`);
  await network[how](machinesOf(home), machinesOf(other));
  const lasting = wait(ms);
  for (const node of crashing) await node.start();
  await progress(writers.filter(({ site }) => site === home));
  for (const site of sites) {
    const committed = writers.flatMap((writer) => (site === home ? writer.committed : []));
    const { version, rows } = await readTable(tool, site);
    expect(rows, `the rows in ${site.name}`).toEqual(expect.arrayContaining(committed));
    expect(new Set(rows).size, `each commit in ${site.name} adds a new row`).toBe(version);
  }
  await lasting;
  await network.heal();
}

async function writeDuringPartitions(lake: Lake): Promise<void> {
  const { tool, network, sites } = lake;
  const [a, b] = sites;
  await using running = new AsyncDisposableStack();
  const writers = sites.flatMap((site) =>
    Array.from({ length: writersPerSite }, (_, at) => running.use(new TableWriter(tool, site, at))),
  );
  const planned = shuffled(lake.random, partitions);
  for (const home of sites) {
    await progress(writers);
    if (home === b) await command(b, 'failover', bucket);
    for (const fault of planned.splice(0, Math.ceil(partitions.length / sites.length))) {
      await progress(writers);
      await partition(lake, home, writers, fault);
    }
  }
  await Promise.all(writers.map((writer) => writer.finish()));
  await untilInSync(sites, bucket);
  await network.cut(machinesOf(a), machinesOf(b));
  const rows = writers.flatMap(({ committed }) => committed).toSorted();
  for (const site of sites) expect(await readTable(tool, site), site.name).toEqual({ version: rows.length, rows });
  expect(await clientOf(b).listVersions(bucket)).toEqual(await clientOf(a).listVersions(bucket));
  const count = (start: string) => writers.flatMap(({ log }) => log).filter((line) => line.startsWith(start)).length;
  const commits = writers.map(({ committed }) => committed.length);
  console.log(JSON.stringify({ commits, failed: count('failed'), recovered: count('recovered') }));
  expect(count('recovered'), 'commits that happened although their writers got no answer').toBeGreaterThan(0);
}

const name = `Delta Lake writers in two sites lose and duplicate no commit during ${partitions.length} partitions`;
const missing = whyNoSites();
const tool = missing === undefined ? await dataLibraries() : { missing };

if ('missing' in tool) test.skip(`${name}, skipped: ${tool.missing}`, () => undefined);
else {
  test(name, async () => {
    const [seed = 0] = seedsToRun(1, 1);
    await using network = await Network.create();
    const [a, b] = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
    await watchingLogs([a, b], { seed }, async () => {
      await joinGroup(a, b);
      await clientOf(a).createBucket(bucket);
      if (seed % 2 === 0) await clientOf(a).enableVersioning(bucket);
      await command(a, 'bucket', 'replicate', bucket, '--sites', 'a,b', '--multi-primary');
      await createTable(tool, b);
      await writeDuringPartitions({ tool, network, sites: [a, b], random: seededRandom(seed) });
    });
  });
}
