/**
 * A greedy client keeps a bucket at its quota while other things go wrong. The quota must never be exceeded, a refused
 * write must change nothing, and afterwards the bucket must have space for exactly the rest.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { S3Answer } from '../../support/client.ts';
import {
  adminCall,
  attempt,
  command,
  eventually,
  ignoreUnavailable,
  readyNode,
  watchRollbacks,
} from '../checks/deferred.ts';
import { sessionAt } from '../checks/reader.ts';
import { describeAnswer, isSuccess } from '../clients/endpoints.ts';
import { put } from '../clients/objects.ts';
import { OwnBucket, timestampedName, versionIdOf } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { type Fault, pickIfAny } from './fault.ts';

const quotaKiB = 200;
const quotaBytes = quotaKiB * 1024;
const writers = 6;
/** An object of this size counts with its data, because its record is smaller. */
const minBytes = 2_000;
const manners = ['put', 'overwrite', 'copy', 'upload', 'abandoned upload'] as const;

type Stored = { readonly key: string; readonly id: string; readonly content: Buffer };

function isOverQuota({ body }: S3Answer): boolean {
  return body.includes('<Code>QuotaExceeded</Code>');
}

class GreedyClient {
  refusals = 0;
  readonly #bucket: OwnBucket;
  readonly #site: Site;
  readonly #random: Random;
  /** The versions that certainly exist. One that a request may be replacing or deleting is not among them. */
  readonly #stored = new Set<Stored>();
  readonly #absentPaths: string[] = [];
  #keys = 0;
  /** The largest size that the bucket has certainly had. */
  #peakBytes = 0;

  constructor(bucket: OwnBucket, site: Site, random: Random) {
    this.#bucket = bucket;
    this.#site = site;
    this.#random = random;
  }

  /** Several writers compete for the last bytes, through all nodes. */
  async rush(): Promise<void> {
    // An overwrite must not change the source of a copy, so each writer gets another key to use.
    const olds = [...new Map(this.#stored.values().map((each) => [each.key, each])).values()];
    await Promise.all(Array.from({ length: writers }, () => this.#write(olds.pop()).catch(ignoreUnavailable)));
  }

  async freeQuota(): Promise<void> {
    const victim = pickIfAny(this.#random, [...this.#stored]);
    if (victim === undefined) return;
    this.#stored.delete(victim);
    const path = victim.id === 'null' ? victim.key : `${victim.key}?versionId=${victim.id}`;
    if (isSuccess(await this.#anywhere().ask('DELETE', path))) this.#absentPaths.push(path);
  }

  #anywhere(): OwnBucket {
    return this.#bucket.at(pick(this.#random, this.#site.nodes));
  }

  async #write(old: Stored | undefined): Promise<void> {
    const manner = old === undefined ? 'put' : pick(this.#random, manners);
    const [replaced, source] = [manner === 'overwrite' ? old : undefined, manner === 'copy' ? old : undefined];
    const key = replaced?.key ?? `object-${this.#keys++}`;
    const content = source?.content ?? Buffer.from(this.#random.bytes(minBytes + this.#random.integer(14_000)));
    if (replaced?.id === 'null') this.#stored.delete(replaced);
    const answer = await this.#send(manner, key, content, source);
    if (isOverQuota(answer)) {
      this.refusals += 1;
      if (replaced === undefined) this.#absentPaths.push(key);
      else this.#stored.add(replaced);
    }
    if (!isSuccess(answer) || manner === 'abandoned upload') return;
    this.#stored.add({ key, id: versionIdOf(answer), content });
    const bytes = this.#stored.values().reduce((sum, each) => sum + each.content.length, 0);
    this.#peakBytes = Math.max(this.#peakBytes, bytes);
  }

  async #send(manner: (typeof manners)[number], key: string, content: Buffer, source?: Stored): Promise<S3Answer> {
    const bucket = this.#anywhere();
    if (source !== undefined) {
      const headers = { 'x-amz-copy-source': `/${bucket.name}/${source.key}?versionId=${source.id}` };
      return await bucket.ask('PUT', key, undefined, headers);
    }
    if (!manner.endsWith('upload')) return await bucket.ask('PUT', key, content);
    const id = await bucket.beginUpload(key);
    // Neither a part that is replaced nor one that the completion leaves out may keep its space.
    for (const number of [1, 2]) await bucket.ask('PUT', `${key}?partNumber=${number}&uploadId=${id}`, 'draft');
    const part = await bucket.ask('PUT', `${key}?partNumber=1&uploadId=${id}`, content);
    return manner === 'upload' && isSuccess(part) ? await bucket.completeUpload(key, id, part.etag) : part;
  }

  /** The site must be healthy, and the writers must have stopped. */
  async audit(): Promise<void> {
    const bucket = this.#anywhere();
    const { timeline } = bucket.world;
    for (const { key, id, content } of this.#stored) {
      if ((await bucket.read(`${key}?versionId=${id}`))?.equals(content)) continue;
      timeline.report('data', `The full bucket ${bucket.name} has lost version ${id} of ${key}.`);
    }
    for (const path of this.#absentPaths) {
      if ((await bucket.read(path)) === undefined) continue;
      timeline.report('data', `${bucket.name}/${path} exists, although it was refused or deleted.`);
    }
    const usedBytes = await sizeOf(bucket);
    const peakBytes = Math.max(usedBytes, this.#peakBytes);
    if (peakBytes > quotaBytes)
      return timeline.report('isolation', `${bucket.name} has held ${peakBytes} bytes, which exceeds its quota.`);
    await this.#fillExactly(usedBytes);
    await checkNeighbor(bucket, this.#random);
    await bucket.empty();
    await this.#fillExactly(0);
    await checkChangesOfQuota(bucket);
    timeline.count('check: exact quota');
  }

  async #fillExactly(usedBytes: number): Promise<void> {
    const { world, name, node } = this.#bucket;
    const [listed] = await adminCall((call) => node.admin.listBuckets({ prefix: name }, call));
    if (listed?.usedBytes !== usedBytes)
      world.timeline.report('status', `${name} has ${usedBytes} bytes, but is said to have ${listed?.usedBytes}.`);
    // Even the smallest object needs space for its record.
    if (quotaBytes - usedBytes >= recordBytesOf('rest'))
      await this.#anywhere().must('PUT', 'rest', this.#random.bytes(quotaBytes - usedBytes));
    await expectRefusal(this.#anywhere());
  }
}

function recordBytesOf(key: string): number {
  return 1024 + 2 * key.length;
}

async function sizeOf(bucket: OwnBucket): Promise<number> {
  let bytes = (await bucket.versions()).reduce((sum, version) => sum + version.bytes, 0);
  for (const { key, id } of await bucket.uploads()) {
    const parts = (await bucket.must('GET', `${key}?uploadId=${id}`)).body.toString();
    bytes += recordBytesOf(key);
    for (const [, size] of parts.matchAll(/<Size>(\d+)</g)) bytes += Math.max(Number(size), recordBytesOf(key));
  }
  return bytes;
}

async function expectRefusal(bucket: OwnBucket): Promise<void> {
  const answer = await bucket.ask('PUT', 'one-more-byte', '!');
  if (isOverQuota(answer)) return;
  bucket.world.timeline.report('isolation', `The full bucket ${bucket.name} answers ${describeAnswer(answer)}`);
}

async function checkNeighbor({ world, node }: OwnBucket, random: Random): Promise<void> {
  const session = sessionAt(world, node, localBucketOf(node.site), pick(random, world.tenants));
  const complain = async () => ((await put(session, random, 20_000)) ? undefined : session.lastFailure);
  await eventually(world, 'write beside a full bucket', complain, 'isolation');
}

/** A quota may be smaller than the bucket, which must then keep its data. */
async function checkChangesOfQuota(bucket: OwnBucket): Promise<void> {
  const { world, node, name } = bucket;
  await command(world, node, `bucket quota ${name} 1KiB`);
  await expectRefusal(bucket);
  await bucket.must('GET', 'rest');
  await command(world, node, `bucket quota ${name} none`);
  await bucket.must('PUT', 'one-more-byte', '!');
}

export const quotaFaults: Record<string, Fault> = {
  'full quota': {
    variants: ['without versions', 'with versions'],
    drillsOn: ['server', 'cluster'],
    affects: ['collection'],
    begin: (world, random, variant) =>
      attempt(world, async () => {
        const site = pick(random, world.deployment.sites);
        const bucket = new OwnBucket(world, timestampedName('quota'), await readyNode(site));
        const wasRolledBack = watchRollbacks(world, site);
        await bucket.must('PUT', '');
        if (variant === 'with versions') await bucket.enableVersioning();
        const client = new GreedyClient(bucket, site, random);
        // The quota must count what the bucket has, and what arrives meanwhile. Two rushes cannot fill it.
        await client.rush();
        await Promise.all([client.rush(), command(world, bucket.node, `bucket quota ${bucket.name} ${quotaKiB}KiB`)]);
        for (let rushes = 0; rushes < 12 && client.refusals < writers; rushes++) await client.rush();
        world.timeline.count('check: refusal by a quota', client.refusals > 0);

        const stop = new AbortController();
        const pushing = keepPushing(client, stop.signal);
        const end = async () => {
          stop.abort();
          await pushing;
          world.whenHealthy.push(async () => (wasRolledBack() ? undefined : await client.audit()));
          return `The client of ${bucket.name} gives up after ${client.refusals} refusals.`;
        };
        return { text: `A client fills the quota of ${bucket.name} in ${site.name}, and keeps writing.`, end };
      }),
  },
};

async function keepPushing(client: GreedyClient, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await client.freeQuota();
    await client.rush();
    await sleep(4_000);
  }
}
