/**
 * A fixed number of keys that are overwritten and verified. Neither their size in the store nor the test's record of
 * them grows with time. No loss is ever excused. So the bucket must be local or have a standby and latest reads, or
 * else it must be multi-primary, with all writes of the set going to one site.
 */
import { mapBounded } from '../../../src/base/async/promises.ts';
import { until } from '../../support/until.ts';
import { insist } from '../checks/reader.ts';
import { isSuccess } from '../clients/endpoints.ts';
import type { OwnBucket } from '../clients/own-bucket.ts';
import { contentOf } from '../clients/session.ts';
import type { Node } from '../deployment/node.ts';
import { now, timeOf } from '../timeline.ts';

/** A write without an answer may overtake the writes that begin within this time. */
const lateWriteMs = 5 * 60_000;
const requestsAtOnce = 4;

/** Each write is named by the time at which it began. */
type Writes = { acknowledged: number; unanswered: number[] };

export class WorkingSet {
  readonly bucket: OwnBucket;
  readonly #sizes: readonly number[];
  readonly #prefix: string;
  readonly #keys: Writes[] = [];

  constructor(bucket: OwnBucket, sizes: readonly number[], prefix = '') {
    this.bucket = bucket;
    this.#sizes = sizes;
    this.#prefix = prefix;
  }

  get size(): number {
    return this.#keys.length;
  }

  async grow(count: number): Promise<void> {
    const added = Array.from({ length: count }, () => this.#keys.push({ acknowledged: 0, unanswered: [] }) - 1);
    await mapBounded(added, requestsAtOnce, (key) =>
      until(`a write to ${this.bucket.name}`, () => this.write(this.bucket.node, key)),
    );
  }

  /** Returns whether the write was acknowledged. A key must have only one request at a time. */
  async write(node: Node, key: number): Promise<boolean> {
    const writes = this.#keys[key] as Writes;
    const startedMs = now();
    writes.unanswered.push(startedMs);
    if (!isSuccess(await this.bucket.at(node).ask('PUT', this.#prefix + key, this.#contentOf(key, startedMs))))
      return false;
    writes.acknowledged = startedMs;
    writes.unanswered = writes.unanswered.filter((each) => each < startedMs && each > startedMs - lateWriteMs);
    return true;
  }

  /** Returns whether the node has answered. A wrong answer is a finding. */
  async verify(node: Node, key: number): Promise<boolean> {
    const { acknowledged, unanswered } = this.#keys[key] as Writes;
    const { status, body } = await this.bucket.at(node).ask('GET', this.#prefix + key);
    if (status !== 200 && status !== 404) return false;
    if ([acknowledged, ...unanswered].some((each) => body.equals(this.#contentOf(key, each)))) return true;
    const found = status === 404 ? 'nothing' : JSON.stringify(body.toString('latin1', 0, 60).split('\n')[0]);
    this.#report(key, `was written at ${timeOf(acknowledged)} (${acknowledged}), but ${node.name} returned ${found}`);
    return true;
  }

  async audit(node: Node): Promise<void> {
    let isReadable = true;
    await mapBounded([...this.#keys.keys()], requestsAtOnce, async (key) => {
      const isRead = await insist(isReadable ? 60_000 : 0, async () => (await this.verify(node, key)) || undefined);
      this.bucket.world.timeline.count('check: key of a working set at the end', isRead === true);
      if (isRead) return;
      isReadable = false;
      this.#report(key, `cannot be read at ${node.name}`);
    });
  }

  #report(key: number, what: string): void {
    this.bucket.world.timeline.report('data', `${this.bucket.name}/${this.#prefix}${key} ${what}.`);
  }

  #contentOf(key: number, writtenMs: number): Buffer {
    const bytes = this.#sizes[key % this.#sizes.length] as number;
    return contentOf({ tenant: 'root', label: `${key} ${writtenMs}`, bytes });
  }
}
