/** Checks how long sites keep the deleted versions, tombstones and logs of a replicated bucket. */
import type { Random } from '../../../src/base/random.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { tombstoneCodec, tombstonesIn } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { command, eventually, readyNode } from '../checks/deferred.ts';
import type { OwnBucket } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import { runLine } from '../operator/run-line.ts';
import { metricOf, statusOf } from './scheduled-jobs.ts';

const keys = { regretted: 'regretted/a', forgotten: 'forgotten/a' };

/** Two objects that are deleted on day 0. Each method needs a healthy home. */
export class Deletes {
  readonly #bucket: OwnBucket;
  readonly #home: Site;
  readonly #replica: Site;
  readonly #content: Buffer;

  constructor(bucket: OwnBucket, replica: Site, random: Random) {
    this.#bucket = bucket;
    this.#home = bucket.world.deployment.site(bucket.node.site);
    this.#replica = replica;
    this.#content = Buffer.from(random.bytes(30_000));
  }

  async make(): Promise<void> {
    for (const key of Object.values(keys)) await this.#bucket.must('PUT', key, this.#content);
    await this.#untilReplica('has');
    for (const key of Object.values(keys)) await this.#bucket.must('DELETE', key);
    await this.#untilReplica('lacks');
  }

  async #untilReplica(verb: 'has' | 'lacks'): Promise<void> {
    await eventually(this.#bucket.world, 'replication before an undo', async () => {
      const content = await this.#bucket.at(await readyNode(this.#replica)).read(keys.forgotten);
      return (content !== undefined) === (verb === 'has') ? undefined : `${this.#replica.name} is behind.`;
    });
  }

  async checkWithinTheDay(): Promise<void> {
    const { world, name } = this.#bucket;
    if ((await this.#hasTombstone()) === false)
      world.timeline.report('retention', `${this.#home.name} has dropped a tombstone of ${name} within a day.`);
    await command(world, await readyNode(this.#replica), `undo s3://${name}/regretted/ --since 1d`);
    world.timeline.count('check: undo within its window');
    if (!(await this.#bucket.read(keys.regretted))?.equals(this.#content))
      world.timeline.report('retention', `A delete in ${name} could not be undone on the same day.`);
  }

  async checkAfterTheDay(): Promise<void> {
    const { world, name } = this.#bucket;
    await eventually(world, 'end of the undo window', async () => {
      const kept = (await statusOf(this.#replica)).kept?.find(({ bucket }) => bucket === name);
      return (kept?.versions ?? 0) === 0 ? undefined : `${this.#replica.name} keeps ${JSON.stringify(kept)}.`;
    });
    await runLine(world, await readyNode(this.#replica), `copyset undo s3://${name}/forgotten/ --since 7d`);
    if ((await this.#bucket.read(keys.forgotten)) !== undefined)
      world.timeline.report('data', `The deleted object ${name}/${keys.forgotten} has returned.`);
  }

  async untilTombstoneIsDropped(): Promise<void> {
    if (this.#home.plan.catalog !== 'etcd') return;
    await eventually(this.#bucket.world, 'end of a tombstone', async () =>
      (await this.#hasTombstone()) ? `${this.#home.name} still has it.` : undefined,
    );
  }

  /** Waits until the home has dropped its log for the silent replica, or checks that it has not. */
  async checkLog(state: 'kept' | 'dropped'): Promise<void> {
    const { world, name } = this.#bucket;
    const labels = [`bucket="${name}"`, 'code="replication.backlog_dropped"'];
    await eventually(world, `log that is ${state} for a silent site`, async () => {
      const values = await metricOf(await readyNode(this.#home), 'copyset_issue', ...labels);
      return values.includes(1) === (state === 'dropped') ? undefined : `the metric of ${name} is [${values.join()}].`;
    });
  }

  /** No API shows tombstones. Returns undefined unless the test can read the catalog beside the servers. */
  async #hasTombstone(): Promise<boolean | undefined> {
    if (this.#home.plan.catalog !== 'etcd') return undefined;
    const kv = await openCatalogAt((this.#home.options as { catalog: string }).catalog);
    try {
      const { id } = (await findBucket(kv, this.#bucket.name)).record;
      return (await collectRecords(kv, tombstoneCodec, tombstonesIn(id))).some(({ key }) => key === keys.forgotten);
    } finally {
      await kv.close();
    }
  }
}
