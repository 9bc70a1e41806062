/**
 * Compares what the sites report about a replica with the clients' records. One audit has three steps:
 *
 * 1. Collect the assurances: the watermark at both ends, and `x-amz-replication-status` of the latest writes.
 * 2. List the replica.
 * 3. Each key must show the last change that an assurance covers, or a later one. Newly covered objects are also
 *    downloaded.
 *
 * A replica that keeps pulling can catch up with a false assurance between the steps, and one that scans lets the home
 * answer. Both are impossible while it is cut off, so those audits are counted separately.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { pick, type Random } from '../../../../src/base/random.ts';
import type { S3Client } from '../../../support/client.ts';
import { bytesOf } from '../../../support/load/content.ts';
import type { Site } from '../../../support/machine-sites.ts';
import { bucket, type Change, type Writers } from './writers.ts';

/** Everything that was acknowledged before `watermarkMs`, and the `completed` writes, are said to be in the replica. */
export type Assurances = { readonly watermarkMs: number; readonly completed: readonly Change[] };

export type AuditCounts = {
  audits: number;
  /** Audits in which the replica lacked an acknowledged change, so that a higher watermark would have been false. */
  auditsWhileBehind: number;
  /** Those of them in which the replica was cut off. */
  auditsWhileCutOff: number;
  /** The number of different watermarks. */
  watermarks: number;
  coveredChanges: number;
  completedHeaders: number;
  pendingHeaders: number;
  downloads: number;
};

const latestWrites = 4;
const maxDownloads = 4;
const pauseMs = 700;

export class Auditor {
  readonly violations: string[] = [];
  readonly counts: AuditCounts = {
    audits: 0,
    auditsWhileBehind: 0,
    auditsWhileCutOff: 0,
    watermarks: 0,
    coveredChanges: 0,
    completedHeaders: 0,
    pendingHeaders: 0,
    downloads: 0,
  };
  readonly replica: Site;
  readonly #home: Site;
  readonly #writers: Writers;
  readonly #random: Random;
  /** An assurance holds for ever, so the highest watermark and each key's last completed write are kept. */
  #watermarkMs = 0;
  readonly #completed = new Map<string, Change>();
  #isEnded = false;

  constructor({ home, replica }: { home: Site; replica: Site }, writers: Writers, random: Random) {
    this.#home = home;
    this.replica = replica;
    this.#writers = writers;
    this.#random = random;
    void this.#auditRepeatedly();
  }

  [Symbol.dispose](): void {
    this.#isEnded = true;
  }

  /** Asks one node at each end. A node that is down reports nothing. */
  async collectAssurances(): Promise<Assurances> {
    const [near, far] = [pick(this.#random, this.#home.nodes), pick(this.#random, this.replica.nodes)];
    const links = await Promise.all([near, far].map((node) => node.link(bucket, this.replica)));
    const watermarkMs = Math.max(...links.map((link) => link?.watermarkMs ?? 0));
    if (watermarkMs > this.#watermarkMs) this.counts.watermarks++;
    this.#watermarkMs = Math.max(this.#watermarkMs, watermarkMs);
    const { acknowledged } = this.#writers;
    const latest = Array.from({ length: latestWrites }, (_, at) => acknowledged.at(-(3 ** at)) ?? []).flat();
    await Promise.all(latest.map(({ key }) => this.#askForStatus(near.client, key)));
    return { watermarkMs: this.#watermarkMs, completed: [...this.#completed.values()] };
  }

  /** Rejects if the replica does not answer. */
  async check({ watermarkMs, completed }: Assurances, { isCutOff }: { readonly isCutOff: boolean }): Promise<void> {
    const { client } = pick(this.#random, this.replica.nodes);
    const acknowledged = [...this.#writers.acknowledged];
    const covered = acknowledged.filter(({ acknowledgedMs }) => acknowledgedMs < watermarkMs);
    const sizes = new Map((await client.list(bucket)).map(({ key, bytes }) => [key, bytes]));
    const isMissing = (change: Change) =>
      this.#changeWith(change.key, sizes.get(change.key), change.index) === undefined;
    const report = (assurance: string, change: Change) =>
      this.violations.push(`${assurance} covers ${JSON.stringify(change)}, but ${this.replica.name} lacks it.`);
    for (const change of covered.filter(isMissing)) report(`The watermark ${watermarkMs}`, change);
    for (const change of completed.filter(isMissing)) report('COMPLETED', change);
    for (const change of covered.slice(this.counts.coveredChanges).slice(-maxDownloads)) {
      if (!(await this.#hasContent(client, change))) report(`The watermark ${watermarkMs}`, change);
    }
    this.counts.audits++;
    this.counts.coveredChanges = Math.max(this.counts.coveredChanges, covered.length);
    if (acknowledged.some(isMissing)) {
      this.counts.auditsWhileBehind++;
      if (isCutOff) this.counts.auditsWhileCutOff++;
    }
  }

  async #auditRepeatedly(): Promise<void> {
    while (!this.#isEnded) {
      await this.check(await this.collectAssurances(), { isCutOff: false }).catch(() => undefined); // The node is down.
      await wait(pauseMs);
    }
  }

  async #askForStatus(client: S3Client, key: string): Promise<void> {
    const answer = await client.ask({ method: 'HEAD', target: `/${bucket}/${key}` }).catch(() => undefined);
    if (answer?.status !== 200) return;
    const { 'x-amz-replication-status': status, 'content-length': bytes } = answer.headers;
    const change = this.#changeWith(key, Number(bytes), 0);
    if (change !== undefined && status === 'PENDING') this.counts.pendingHeaders++;
    else if (change !== undefined && status === 'COMPLETED') {
      this.counts.completedHeaders++;
      if (change.index >= (this.#completed.get(key)?.index ?? 0)) this.#completed.set(key, change);
    } else this.violations.push(`The home says ${String(status)} about ${key} with ${bytes} bytes.`);
  }

  /** Whether the replica serves the content of this change or of a later one. */
  async #hasContent(client: S3Client, { key, index }: Change): Promise<boolean> {
    const answer = await client.get(bucket, key);
    const found = this.#changeWith(key, answer?.body.length, index);
    if (answer === undefined || found?.content === undefined) return found !== undefined;
    if (answer.headers['x-amz-replication-status'] === 'REPLICA') this.counts.downloads++;
    return answer.body.equals(bytesOf(found.content));
  }

  /** Finds a change that leaves the key with this size, or without an object, from the position `first` on. */
  #changeWith(key: string, bytes: number | undefined, first: number): Change | undefined {
    return this.#writers.history.get(key)?.find((change) => change.index >= first && change.content?.bytes === bytes);
  }
}
