/**
 * A load of several concurrent writers that know what was acknowledged, and a comparison of all of it with what the
 * store returns.
 */

import { refusal, type S3Client, S3Refusal } from '../client.ts';
import { type LoadOptions, LoadWriter } from './writer.ts';

export type LoadReport = {
  readonly acknowledged: number;
  /** Writes without a response, or with a server error. */
  readonly unanswered: number;
  /** Number of those that turned out to have happened. */
  readonly appeared: number;
  /** Objects that were read back and compared. */
  readonly verified: number;
  readonly lastFailure: unknown;
};

export const loadBucket = 'load';

/** One load per bucket. */
export class Load {
  readonly #bucket: string;
  readonly #writers: readonly LoadWriter[];

  constructor(options: LoadOptions, bucket = loadBucket) {
    this.#bucket = bucket;
    this.#writers = Array.from({ length: options.writers }, (_, number) => new LoadWriter(bucket, number, options));
  }

  get report(): LoadReport {
    const sum = (pick: (writer: LoadWriter) => number) => this.#writers.reduce((total, each) => total + pick(each), 0);
    return {
      acknowledged: sum(({ acknowledged }) => acknowledged),
      unanswered: sum(({ unanswered }) => unanswered),
      appeared: sum(({ appeared }) => appeared),
      verified: sum(({ verified }) => verified),
      lastFailure: this.#writers.findLast(({ lastFailure }) => lastFailure !== undefined)?.lastFailure,
    };
  }

  /** Writes until the signal aborts. After a failed request a writer continues with the next. */
  async run(client: S3Client, signal: AbortSignal): Promise<void> {
    await Promise.all(this.#writers.map((writer) => writer.run(client, () => signal.aborted)));
  }

  /** Writes until this number of further writes were acknowledged, or until the signal aborts. */
  async runFor(client: S3Client, writes: number, signal?: AbortSignal): Promise<void> {
    const goal = this.report.acknowledged + writes;
    const isDone = () => this.report.acknowledged >= goal || signal?.aborted === true;
    await Promise.all(this.#writers.map((writer) => writer.run(client, isDone)));
  }

  /** Reads everything back and returns one sentence per problem. What it finds now must not change later. */
  async verify(client: S3Client): Promise<string[]> {
    const entries = await client.list(this.#bucket).catch(refusal);
    if (entries instanceof S3Refusal) return [`the bucket cannot be listed: ${entries.message}`];
    const listed = new Map(entries.map((entry) => [entry.key, entry]));
    const known = new Set(this.#writers.flatMap((writer) => writer.keyNames));
    const strangers = [...listed.keys()].filter((key) => !known.has(key));
    const wrong = await Promise.all(this.#writers.map((writer) => writer.verify(client, listed)));
    return [...strangers.map((key) => `${key} is listed, and nobody wrote it`), ...wrong.flat()];
  }
}
