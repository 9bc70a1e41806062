/**
 * Estimates the size of the change log, which etcd does not report. The head key has the size of each revision, and is
 * read at evenly spaced revisions. The samples are kept, so most estimates need no call.
 */
import { isCopysetError } from '../../../base/errors.ts';
import type { Revision } from '../kv.ts';
import type { EtcdClient } from './client.ts';
import { bytesInHead } from './key-sums.ts';

const minRevisions = 256;
const minSamples = 32;
/** A rare large revision, or a damaged sample, must not make the log seem so large that its readers are cut off. */
const ignoredSamples = 2;

export class LogSize {
  readonly #client: EtcdClient;
  #samples: ReadonlyMap<Revision, number> = new Map();

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  /** Resolves with undefined if the log is short, or has just been trimmed. */
  async estimate(after: Revision, newest: Revision): Promise<number | undefined> {
    if (newest - after < minRevisions) return undefined;
    const step = 2 ** Math.floor(Math.log2((newest - after) / minSamples));
    const samples = new Map<Revision, number>();
    const missing: Revision[] = [];
    for (let revision = newest - (newest % step); revision > after; revision -= step) {
      const bytes = this.#samples.get(revision);
      if (bytes === undefined) missing.push(revision);
      else samples.set(revision, bytes);
    }
    try {
      const reads = missing.map((revision) => ({ key: this.#client.options.space.head, revision: BigInt(revision) }));
      const pages = reads.length === 0 ? [] : await this.#client.readHints(reads);
      for (const [at, revision] of missing.entries()) {
        const head = pages[at]?.records[0];
        // A revision that has not written the head key belongs to another user of the cluster.
        samples.set(revision, head?.revision === revision ? bytesInHead(head.value) : 0);
      }
    } catch (error) {
      if (isCopysetError(error, 'kv.compacted', 'request.invalid')) return undefined;
      throw error;
    }
    this.#samples = samples;
    const usual = [...samples.values()].sort((left, right) => right - left).slice(ignoredSamples);
    return Math.round((usual.reduce((sum, bytes) => sum + bytes, 0) / usual.length) * (newest - after));
  }
}
