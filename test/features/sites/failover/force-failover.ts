/**
 * Forces a failover of asynchronous buckets while the old home is cut off and keeps accepting writes.
 *
 * 1. Clients change objects at the home. The link is cut in the middle of that, and they go on.
 * 2. The other site takes over. It must have every change from before the watermark of the dry run.
 * 3. Both sites accept changes of the same keys.
 * 4. The old home returns and rejoins. It must not have changed the new home, and `NAME.unreplicated` must have exactly
 *    the changes that the clients made at the old home and that the new home lacked.
 * 5. The old home takes the buckets back.
 */
import { expect } from 'vitest';
import { pick, type Random, seededRandom } from '../../../../src/base/random.ts';
import type { FailoverStep } from '../../../../src/contracts/admin/failover-service.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { findText, type S3Client } from '../../../support/client.ts';
import { command, joinGroup } from '../../../support/linked-sites.ts';
import {
  clientOf,
  machinesOf,
  type Site,
  startSite,
  untilInSync,
  watchingLogs,
} from '../../../support/machine-sites.ts';
import { runHere } from '../../../support/run-command.ts';
import { trace } from '../../../support/seeds.ts';
import { VirtualNetwork } from '../../../virtual/stories/network.ts';

const buckets = [
  { name: 'plain', isVersioned: false, isMultiPrimary: false },
  { name: 'versioned', isVersioned: true, isMultiPrimary: false },
  { name: 'plain-everywhere', isVersioned: false, isMultiPrimary: true },
  { name: 'versioned-everywhere', isVersioned: true, isMultiPrimary: true },
] as const;
type Bucket = (typeof buckets)[number];

const keys = Array.from({ length: 40 }, (_, number) => `key-${number}`);
const deleted = 'deleted';

/** `content` is unique, except that it is `deleted` for a delete. */
type Change = { readonly key: string; readonly content: string; readonly acknowledgedMs: number };

/** A client that changes one bucket in one site, one request after the other. */
class Writer {
  readonly changes: Change[] = [];
  readonly bucket: Bucket;
  readonly #site: Site;
  readonly #random: Random;

  constructor(site: Site, bucket: Bucket, random: Random) {
    this.#site = site;
    this.bucket = bucket;
    this.#random = seededRandom(random.integer(2 ** 32));
  }

  /** A key is deleted only if this writer's last change was a write. */
  async change(count: number): Promise<void> {
    const [client, bucket, random] = [clientOf(this.#site), this.bucket.name, this.#random];
    for (let left = count; left > 0; left--) {
      const key = pick(random, keys);
      const exists = (this.changes.findLast((change) => change.key === key)?.content ?? deleted) !== deleted;
      const content = exists && random.float() < 0.4 ? deleted : `write ${this.changes.length} in ${this.#site.name}`;
      if (content === deleted) await client.delete(bucket, key);
      else if (random.float() < 0.2) await client.putParts(bucket, key, [Buffer.from(content)]);
      else await client.put(bucket, key, Buffer.from(content));
      this.changes.push({ key, content, acknowledgedMs: Date.now() });
    }
  }
}

export async function forceFailover(seed: number): Promise<void> {
  await using network = new VirtualNetwork();
  const [a, b] = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  await watchingLogs([a, b], { seed }, async () => {
    await replicateBuckets(a, b);
    await failOverAndBack(network, [a, b], seededRandom(seed));
  });
}

async function replicateBuckets(a: Site, b: Site): Promise<void> {
  await joinGroup(a, b);
  for (const { name, isVersioned, isMultiPrimary } of buckets) {
    await clientOf(a).createBucket(name);
    if (isVersioned) await clientOf(a).enableVersioning(name);
    await command(a, 'bucket', 'replicate', name, '--sites', 'a,b', ...(isMultiPrimary ? ['--multi-primary'] : []));
  }
}

async function failOverAndBack(network: SiteNetwork, [a, b]: readonly [Site, Site], random: Random): Promise<void> {
  const names = buckets.map(({ name }) => name);
  const writers = buckets.map((bucket) => new Writer(a, bucket, random));
  const changeOldHome = (count: number) => Promise.all(writers.map((writer) => writer.change(count)));
  const listAll = (site: Site) => Promise.all(names.map((name) => clientOf(site).listVersions(name)));
  await changeOldHome(40);
  for (const name of names) await untilInSync([a, b], name);
  const cutSoon = async () => {
    await expect.poll(() => writers[0]?.changes.length, { ...patiently, interval: 5 }).toBeGreaterThan(55);
    await network.cut(machinesOf(a), machinesOf(b));
  };
  await Promise.all([changeOldHome(50), cutSoon()]);

  trace('b takes over');
  expect((await runHere('failover', ...names, '--dir', b.dir)).code, 'a failover without --force').not.toBe(0);
  const preview = JSON.parse(await command(b, 'failover', ...names, '--dry-run')) as { steps: FailoverStep[] };
  await command(b, 'failover', ...names, '--force');
  const received = await Promise.all(names.map((name) => contentsOf(clientOf(b), name)));
  const newWriters = buckets.map((bucket) => new Writer(b, bucket, random));
  await Promise.all([changeOldHome(15), ...newWriters.map((writer) => writer.change(15))]);
  const newHistory = await listAll(b);

  trace('a returns');
  await network.heal();
  const homes = async () => (await a.nodes[0].replication()).map(({ home }) => home);
  await expect.poll(homes, patiently).toEqual(names.map(() => b.name));
  for (const [at, { bucket, changes }] of writers.entries()) {
    const lost = lostChanges(bucket, changes, received[at] ?? []);
    const { watermarkMs = Infinity } = preview.steps.find(({ name }) => name === bucket.name)?.takeOver ?? {};
    expect(
      lost.filter(({ acknowledgedMs }) => acknowledgedMs < watermarkMs),
      'lost before the watermark',
    ).toEqual([]);
    await command(a, 'bucket', 'rejoin', bucket.name);
    const setAside = await contentsOf(clientOf(a), `${bucket.name}.unreplicated`);
    // Without versioning, a delete removes one version. It is not lost if the new home has replaced that version, too.
    const isRedone = ({ key, content }: Change) =>
      !bucket.isVersioned && content === deleted && newWriters[at]?.changes.some((change) => change.key === key);
    const expected = lost.filter((change) => !isRedone(change));
    expect.soft(setAside, `${bucket.name}.unreplicated`).toEqual(expected.map(lineOf).toSorted());
    const deletes = expected.filter(({ content }) => content === deleted).length;
    console.log(`Bucket ${bucket.name} lists ${expected.length - deletes} writes and ${deletes} deletes.`);
    expect(deletes).toBeGreaterThan(0);
  }

  trace('a takes the buckets back');
  for (const name of names) await untilInSync([a, b], name);
  await command(a, 'failover', ...names);
  await network.cut(machinesOf(a), machinesOf(b));
  for (const site of [a, b]) expect(await listAll(site), `the versions in ${site.name}`).toEqual(newHistory);
  for (const name of names) await clientOf(a).put(name, 'back', Buffer.from('back'));
}

/**
 * Changes arrive in order, so the new home has the first changes of each key, and lacks the others. Without versioning,
 * only the last change of a key can be set aside, and only if the two sites differ in that key.
 */
function lostChanges({ isVersioned }: Bucket, changes: readonly Change[], received: readonly string[]): Change[] {
  return [...Map.groupBy(changes, ({ key }) => key)].flatMap(([key, history]) => {
    const lines = received.filter((line) => line.startsWith(`${key}: `));
    if (isVersioned) {
      expect(lines).toEqual(history.slice(0, lines.length).map(lineOf).toSorted());
      return history.slice(lines.length);
    }
    const [current = lineOf({ key, content: deleted })] = lines;
    return history.slice(-1).filter((change) => lineOf(change) !== current);
  });
}

/** Downloads all versions of the bucket, and returns a sorted line for each version and delete marker. */
async function contentsOf(client: S3Client, bucket: string): Promise<string[]> {
  const lines: string[] = [];
  for (const xml of await client.listVersions(bucket)) {
    const key = findText(xml, 'Key') ?? '';
    const target = `/${bucket}/${key}?versionId=${findText(xml, 'VersionId')}`;
    const isMarker = xml.startsWith('<DeleteMarker>');
    const content = isMarker ? deleted : String((await client.ask({ method: 'GET', target })).body);
    lines.push(lineOf({ key, content }));
  }
  return lines.toSorted();
}

function lineOf({ key, content }: Pick<Change, 'key' | 'content'>): string {
  return `${key}: ${content}`;
}
