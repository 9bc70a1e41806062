/**
 * A site of two nodes without disks keeps all its blocks in a real HDFS. The active NameNode and a DataNode are killed
 * together, while clients write and while a repair, a garbage collection and a compaction are running.
 *
 * The volume `single` has the only copy of its blocks, so that no repair can hide a loss. The volumes `left` and
 * `right` mirror each other, so that the repair both reads from HDFS and writes to it.
 *
 * @module-tag alone
 */

import { createHash } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import { openWebHdfs } from '../../../src/clients/webhdfs/open-webhdfs.ts';
import type { HdfsEntry, WebHdfs } from '../../../src/clients/webhdfs/webhdfs.ts';
import type { JobKind, StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { type RunningHdfs, startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import type { S3Client } from '../../support/client.ts';
import { bytesOf } from '../../support/load/content.ts';
import { Load } from '../../support/load/load.ts';
import { whole } from '../../support/whole.ts';
import { type ServedNode, ServedSite } from '../cluster/served-site.ts';

const missing = whyNoPostgres() ?? (await whyNoHdfs());
const waiting = { timeout: 240_000, interval: 500 };
/** So few writes at once leave enough small packs for a merge. */
const atOnce = 24;
const volumeKinds = { single: 'single', left: 'mirror', right: 'mirror' };
const placements = { single: { placement: 'single=1', copies: 1 }, mirror: { placement: 'mirror=2', copies: 2 } };
const eagerCollection = ['--collect-period', '2s', '--keep-deleted', '0ms'];

/** Objects that are written before the faults. Each is one block, and its key is the seed of its content. */
type Objects = { readonly bucket: string; readonly keys: readonly string[]; readonly bytes: number };

const numbers = (count: number) => Array.from({ length: count }, (_, number) => String(number));
const collected: Objects = { bucket: 'collected', keys: numbers(800), bytes: 32 * KiB };
const kept: Objects = { ...collected, keys: collected.keys.slice(0, 30) };
const repaired: Objects = { bucket: 'repaired', keys: numbers(60), bytes: 256 * KiB };
const buckets = { ...placements, [collected.bucket]: placements.single, [repaired.bucket]: placements.mirror };
/** At this rate the repair takes two minutes, so it outlasts the wait for the collection. */
const slowRepair = ['--repair-rate', '128KiB'];
/** The collector deletes at most this many blocks at once here, so only a compaction writes a pack with more frames. */
const maxFramesOfDeletes = 200;

type Story = {
  readonly hdfs: RunningHdfs;
  readonly files: WebHdfs;
  readonly admin: AdminClient;
  readonly nodes: readonly [ServedNode, ServedNode];
};

test.skipIf(missing !== undefined)(
  `HDFS loses its NameNode and a DataNode under writes, repair and collection${missing ? `, skipped: ${missing}` : ''}`,
  async () => {
    await using stack = new AsyncDisposableStack();
    const hdfs = stack.adopt(await startHdfs(), (running) => running.stop());
    const files = openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'copyset', clock: systemClock, random: systemRandom });
    stack.defer(() => files.close());
    const nodes = await startSite(stack, hdfs);
    const story: Story = { hdfs, files, nodes, admin: connectAdmin(nodes[0].directory) };
    const largePack = await fill(story);

    const stop = stack.adopt(new AbortController(), (controller) => controller.abort());
    const loads = Object.keys(placements).map((bucket, at) => ({
      // The keys are so many that the last check still sees most writes from the time of the faults.
      load: new Load({ seed: at + 1, writers: 2, keysPerWriter: 100, multipartPerMille: 5 }, bucket),
      client: (nodes[at] as ServedNode).client,
    }));
    const writing = Promise.all(loads.map(({ load, client }) => load.run(client, stop.signal)));
    const expectMoreWrites = async () => {
      for (const { load, before } of loads.map(({ load }) => ({ load, before: load.report.acknowledged })))
        await expect.poll(() => load.report.acknowledged, waiting).toBeGreaterThan(before + 20);
    };
    await Promise.all([expectMoreWrites(), startRepair(story)]);
    await failDuringCollection(story);
    await expectMoreWrites();
    stop.abort();
    await writing;
    // The compaction that began under the first NameNode ends under the second.
    await expect.poll(() => hdfs.deletedBy(1), waiting).toContain(largePack);

    const [{ client }] = nodes;
    for (const { load } of loads) expect(await load.verify(client)).toEqual([]);
    for (const objects of [kept, repaired]) await expectObjects(client, objects);
    await expectHealthy(story);
    for (const bucket of Object.keys(buckets))
      expect(new Set(await statesOfCopies(story.admin, client, bucket)), bucket).toEqual(new Set(['good']));
    await expectAllSpaceBack(story);
  },
);

async function startSite(stack: AsyncDisposableStack, hdfs: RunningHdfs): Promise<Story['nodes']> {
  const site = stack.use(await ServedSite.create());
  const database = await startLocalPostgres({ directory: join(site.folder, 'postgres'), settings: ['fsync=off'] });
  stack.defer(() => database.stop());
  const volumes = Object.entries(volumeKinds).map(([name, kind]) => ({
    path: `hdfs://${hdfs.nameNodes.join()}/${name}?user=copyset&replication=2`,
    kind,
    domain: `site/zone/rack/${name}/disk`,
  }));
  const config = join(site.folder, 'copyset.yaml');
  await writeFile(config, JSON.stringify({ volumes }));
  const choices = { catalog: database.url, args: ['--config', config, ...eagerCollection, ...slowRepair] };
  return [await site.start('first', choices), await site.start('second', choices)];
}

/** Creates the buckets and their objects. Returns the path of the large pack into which `collected` is merged. */
async function fill(story: Story): Promise<string> {
  const { admin, files, nodes } = story;
  for (const [bucket, placement] of Object.entries(buckets)) {
    await admin.createBucket({ bucket });
    const progress = await Array.fromAsync(admin.placeBucket({ bucket, ...placement, force: true }));
    expect(progress.at(-1)).toMatchObject({ state: 'done' });
  }
  const write = (objects: Objects) =>
    mapBounded(objects.keys, atOnce, (key) => nodes[0].client.put(objects.bucket, key, contentOf(objects, key)));
  await Promise.all([write(collected), write(repaired)]);
  const largest = async () => (await packsOf(files, 'single')).toSorted((left, right) => right.bytes - left.bytes)[0];
  await expect.poll(async () => (await largest())?.bytes, waiting).toBeGreaterThan(8 * MiB);
  await expectHealthy(story);
  return (await largest())?.path ?? '';
}

/** Removes the packs of `right` from HDFS, and reads their blocks, so that the nodes notice the loss. */
async function startRepair({ admin, files, nodes }: Story): Promise<void> {
  await mapBounded(await packsOf(files, 'right'), atOnce, ({ path }) => files.delete(path));
  const states = await statesOfCopies(admin, nodes[0].client, repaired.bucket);
  expect(states.filter((state) => state === 'missing').length).toBeGreaterThan(repaired.keys.length / 2);
  await expect.poll(async () => jobOf(await admin.status(), 'repair')?.done, waiting).toBeGreaterThan(0);
}

/** Deletes most of the large pack. The faults come when the collector has got so far that the pack is compacted. */
async function failDuringCollection({ hdfs, files, admin, nodes }: Story): Promise<void> {
  await deleteObjects(nodes[0].client, collected.bucket, collected.keys.slice(kept.keys.length));
  const isCompacting = async () => {
    const uploads = await list(files, '/single/uploads');
    return uploads.some(({ name }) => Number.parseInt(name.split('-')[1] ?? '', 10) > maxFramesOfDeletes);
  };
  await expect.poll(isCompacting, { ...waiting, interval: 50 }).toBe(true);
  const killedAtMs = Date.now();
  // No work can advance without a NameNode, so this status shows what the faults have interrupted.
  const expectInterruptedWork = async () => {
    const status = await admin.status();
    for (const kind of ['repair', 'collect'] as const)
      expect.soft(jobOf(status, kind)?.startedAtMs ?? Infinity, kind).toBeLessThan(killedAtMs);
    expect.soft(status.underReplicatedBlocks).toBeGreaterThan(0);
  };
  await Promise.all([hdfs.killDataNode(0), hdfs.failOver(expectInterruptedWork)]);
}

async function expectHealthy({ admin }: Story): Promise<void> {
  const volumes = Object.keys(volumeKinds).map(() => ({ state: 'active' }));
  const healthy = { safety: whole, problems: [], underReplicatedBlocks: 0, isRebalancing: false, volumes };
  await expect.poll(() => admin.status(), waiting).toMatchObject(healthy);
}

/** The bucket has exactly these objects. */
async function expectObjects(client: S3Client, objects: Objects): Promise<void> {
  expect((await client.list(objects.bucket)).map(({ key }) => key)).toEqual(objects.keys.toSorted());
  await mapBounded(objects.keys, atOnce, async (key) =>
    expect((await client.get(objects.bucket, key))?.body.equals(contentOf(objects, key)), key).toBe(true),
  );
}

/** Once all objects are deleted, HDFS has no pack left, and no upload that the faults have interrupted. */
async function expectAllSpaceBack(story: Story): Promise<void> {
  const { files, nodes } = story;
  const [{ client }] = nodes;
  for (const bucket of Object.keys(buckets)) {
    const keys = (await client.list(bucket)).map(({ key }) => key);
    await deleteObjects(client, bucket, keys);
  }
  for (const volume of Object.keys(volumeKinds)) {
    const left = async () => [...(await packsOf(files, volume)), ...(await list(files, `/${volume}/uploads`))];
    await expect.poll(left, waiting).toEqual([]);
  }
  await expectHealthy(story);
}

function contentOf({ bytes }: Objects, key: string): Buffer {
  return bytesOf({ seed: 2 ** 40 + Number(key), bytes });
}

function jobOf({ jobs }: StoreStatus, kind: JobKind) {
  return jobs.find((job) => job.kind === kind && job.state === 'running');
}

/** Reads every copy of every block from HDFS. */
async function statesOfCopies(admin: AdminClient, client: S3Client, bucket: string): Promise<string[]> {
  const verify = ({ key }: { readonly key: string }) => Array.fromAsync(admin.verifyObject({ bucket, key }));
  const blocks = (await mapBounded(await client.list(bucket), 8, verify)).flat();
  return blocks.flatMap(({ copies }) => copies.map(({ state }) => state));
}

async function deleteObjects(client: S3Client, bucket: string, keys: readonly string[]): Promise<void> {
  const body = Buffer.from(`<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`);
  const headers = [['content-md5', createHash('md5').update(body).digest('base64')]] as const;
  const answer = await client.ask({ method: 'POST', target: `/${bucket}?delete=`, body, headers });
  expect(answer.body.toString().split('<Deleted>')).toHaveLength(keys.length + 1);
}

async function packsOf(files: WebHdfs, volume: string): Promise<{ path: string; bytes: number }[]> {
  const folder = `/${volume}/${(await list(files, `/${volume}`)).find(({ name }) => name.startsWith('data.'))?.name}`;
  const packs = (await list(files, folder)).filter(({ name }) => name !== 'owner.json');
  return packs.map(({ name, bytes }) => ({ path: `${folder}/${name}`, bytes }));
}

async function list(files: WebHdfs, path: string): Promise<HdfsEntry[]> {
  return (await Array.fromAsync(files.list(path))).flat();
}
