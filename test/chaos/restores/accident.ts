/** A client ruins a bucket after its backup. Once the store has collected the data, the operator restores it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Random } from '../../../src/base/random.ts';
import { command, eventually, readyNode } from '../checks/deferred.ts';
import {
  expireAfter,
  type ListedVersion,
  lifecycleOf,
  OwnBucket,
  rule,
  timestampedName,
  versionIdOf,
} from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import { hasRestored, runLine } from '../operator/run-line.ts';
import { maxRunDays } from '../time/calendar.ts';
import type { World } from '../world.ts';
import { backUp, listBackups } from './snapshots.ts';

/** `data0` is the first key after the prefix `data/`. */
const sizes = { 'data/empty': 0, 'data/tiny': 50, 'data/changed': 9_000, 'data/large': 1_200_000, data0: 9_000 };
const attributes = {
  'content-type': 'text/csv',
  'x-amz-meta-owner': 'carol',
  'x-amz-server-side-encryption': 'AES256',
};
const described = 'data/described';
const deletedBefore = 'data/deleted';

export class Accident {
  readonly bucket: OwnBucket;
  readonly #random: Random;
  /** The content of each version in the snapshot, by its path with and without the version id. */
  readonly #saved = new Map<string, Buffer>();
  #versions: ListedVersion[] = [];
  #snapshot = '';

  /** Fills a new bucket, and backs it up. */
  static async prepare(world: World, site: Site, random: Random, options: { hasVersions: boolean }): Promise<Accident> {
    const accident = new Accident(new OwnBucket(world, timestampedName('ruined'), await readyNode(site)), random);
    const { bucket } = accident;
    await bucket.must('PUT', '');
    if (options.hasVersions) await bucket.enableVersioning();
    await bucket.must('PUT', '?lifecycle=', lifecycleOf(rule('', expireAfter(2 * maxRunDays))));
    // The second backup is incremental, and must notice an overwrite, a delete and a change of tags.
    for (const key of ['data/changed', deletedBefore]) await accident.#write(key, 9_000);
    await accident.#write(described, 9_000, attributes);
    await backUp(world, bucket.node);
    for (const [key, bytes] of Object.entries(sizes)) await accident.#write(key, bytes);
    await bucket.must('DELETE', deletedBefore);
    const tags = '<Tagging><TagSet><Tag><Key>kind</Key><Value>table</Value></Tag></TagSet></Tagging>';
    await bucket.must('PUT', `${described}?tagging=`, tags);
    accident.#versions = await bucket.versions();
    accident.#snapshot = (await backUp(world, bucket.node)).id;
    return accident;
  }

  private constructor(bucket: OwnBucket, random: Random) {
    this.bucket = bucket;
    this.#random = random;
  }

  async #write(key: string, bytes: number, headers = {}): Promise<void> {
    const content = Buffer.from(this.#random.bytes(bytes));
    const id = versionIdOf(await this.bucket.must('PUT', key, content, headers));
    this.#saved.set(key, content).set(`${key}?versionId=${id}`, content);
  }

  /** The operator or weeks of pruning may have removed the snapshot, and a fault may have damaged its data. */
  async hasSnapshot(): Promise<boolean> {
    if (this.bucket.world.history.damagedSnapshots.has(this.#snapshot)) return false;
    return (await listBackups(this.bucket.node)).snapshots.some(({ id }) => id === this.#snapshot);
  }

  /** Returns the arguments of the command that restores the prefix. Only the whole bucket gets its old name. */
  restoring(prefix: string): string {
    const { world, node, name } = this.bucket;
    const into = prefix === '' ? '' : ` --into ${name}-restored`;
    const url = world.deployment.backupUrlOf(node.site);
    return `backup restore ${url} s3://${name}/${prefix} --at ${this.#snapshot}${into}`;
  }

  async #finishRestore(prefix: string): Promise<void> {
    const { world, node } = this.bucket;
    const complain = async () => {
      const result = await runLine(world, node, `copyset ${this.restoring(prefix)}`, 90_000);
      return hasRestored(result) ? undefined : `it has failed: ${(result.out + result.err).slice(-400)}`;
    };
    await eventually(world, 'restore of a bucket', complain, 'data');
  }

  async ruinObjects(): Promise<void> {
    await this.bucket.empty();
    for (const key of ['data/changed', 'data/new']) await this.bucket.must('PUT', key, 'later');
  }

  async deleteBucket(): Promise<void> {
    await this.bucket.empty();
    await this.bucket.must('DELETE', '');
  }

  /** Cuts the power as soon as a restore has created the bucket. */
  async interruptRestore(): Promise<void> {
    const { world, node } = this.bucket;
    if (node.host.state !== 'running') return;
    let hasEnded = false;
    const running = runLine(world, node, `copyset ${this.restoring('')}`).finally(() => {
      hasEnded = true;
    });
    for (let pauseMs = 2; !hasEnded && (await this.bucket.ask('HEAD', '')).status === 404; pauseMs *= 1.1)
      await sleep(pauseMs);
    await node.host.cutPower();
    world.timeline.count('check: restore that loses power', (await running).code !== 0);
    node.host.boot();
  }

  /** Only `sync` replaces a later write, and nothing deletes one or reaches beyond the prefix. */
  async restorePrefix(): Promise<void> {
    const { world, node, name } = this.bucket;
    const later = Buffer.from('later');
    await this.#finishRestore('data/');
    await this.#expect('data/changed', later);
    await command(world, node, `sync s3://${name}-restored/data/ s3://${name}/data/`);
    for (const key of ['data/empty', 'data/tiny', 'data/large', described])
      await this.#expect(key, this.#saved.get(key));
    await this.#expect('data/changed', this.#saved.get('data/changed'));
    await this.#expect('data/new', later);
    for (const key of ['data0', deletedBefore]) await this.#expect(key, undefined);
    await this.#checkAttributes();
  }

  /** All versions return with their ids and dates. The rules return too, but are disabled. */
  async restoreBucket(): Promise<void> {
    const { world, name } = this.bucket;
    await this.#finishRestore('');
    const versions = await this.bucket.versions();
    if (!isDeepStrictEqual(versions, this.#versions))
      world.timeline.report(
        'data',
        `${name} had ${JSON.stringify(this.#versions)}, but ${JSON.stringify(versions)} was restored.`,
      );
    for (const [path, content] of this.#saved) await this.#expect(path, path === deletedBefore ? undefined : content);
    await this.#checkAttributes();
    if (!(await this.bucket.must('GET', '?lifecycle=')).body.includes('<Status>Disabled<'))
      world.timeline.report('retention', `The rules of the restored bucket ${name} are not disabled.`);
    if (!(await this.bucket.must('GET', '?versioning=')).body.includes('<Status>Enabled<'))
      world.timeline.report('data', `The restored bucket ${name} has lost its versioning.`);
  }

  async #expect(path: string, content: Buffer | undefined): Promise<void> {
    const { world, name } = this.bucket;
    const found = await this.bucket.read(path);
    world.timeline.count('check: object after a restore');
    if (isDeepStrictEqual(found, content)) return;
    const state = found === undefined ? 'is missing' : content === undefined ? 'has returned' : 'has wrong bytes';
    world.timeline.report('data', `After a restore, ${name}/${path} ${state}.`);
  }

  async #checkAttributes(): Promise<void> {
    const { bucket } = this;
    const { headers } = await bucket.must('GET', described);
    for (const [name, value] of Object.entries({ ...attributes, 'x-amz-tagging-count': '1' })) {
      if (headers[name] === value) continue;
      bucket.world.timeline.report('data', `After a restore, ${bucket.name}/${described} lacks its ${name}.`);
    }
  }
}
