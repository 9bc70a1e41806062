/** What the order of checkpoints needs from the target of a copy, apart from the transfers themselves. */
import { BoundedMap } from '../../../base/bounded-map.ts';
import type { CopyPosition } from '../../../base/checkpoints/copy-order.ts';
import { type FileRole, parentFolder } from '../../../base/checkpoints/file-roles.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { shellWord } from '../../../base/shell-word.ts';
import type { S3Client, S3ListQuery, S3Path } from '../../../clients/s3/client.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import type { Outcome, Transfer } from '../../../clients/transfer/transfer.ts';
import { prefixBelow } from '../../s3-location.ts';

type CopyTarget = {
  /** The date of an unchanged file. It is undefined if the target's dates do not show the order of writes. */
  dateOf(transfer: Transfer, position: CopyPosition): Promise<number | undefined>;
  /** Gives an unchanged file a new date. Resolves with undefined if it must be sent again for that. */
  renew(lastFile: Transfer): Promise<Outcome | undefined>;
  noteWrite(position: CopyPosition): void;
  /** Describes the runs in which the copy has written a step after a higher one. */
  conflicts(): AsyncIterable<string> | Iterable<string>;
};

export const directoryTarget: CopyTarget = {
  dateOf: async () => undefined,
  renew: async () => undefined,
  noteWrite: () => undefined,
  conflicts: () => [],
};

const maxPages = 20;
const maxCheckedRuns = 100;

export class BucketTarget implements CopyTarget {
  readonly #client: S3Client;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #roleOf: (key: string) => FileRole;
  readonly #shardDates = new BoundedMap<string, Promise<Map<string, number>>>(32);
  /** The checkpoint that was completed last in each run. */
  readonly #written = new BoundedMap<string, string>(maxCheckedRuns);

  constructor(client: S3Client, { bucket, key }: S3Path, roleOf: (key: string) => FileRole) {
    this.#client = client;
    this.#bucket = bucket;
    this.#prefix = prefixBelow(key);
    this.#roleOf = roleOf;
  }

  /** Dates come from listings, because those of HEAD are rounded to seconds. */
  async dateOf(transfer: Transfer, { checkpoint = '', isLastFile }: CopyPosition): Promise<number> {
    const { key } = this.#pathOf(transfer);
    const prefix = checkpoint.length > this.#prefix.length ? checkpoint : this.#prefix;
    const dates = isLastFile
      ? this.#list({ prefix: key, pageKeys: 1 }, 1)
      : getOrCreate(this.#shardDates, prefix, () => this.#list({ prefix }, maxPages));
    return (await dates).get(key) ?? 0;
  }

  /** A copy onto itself keeps the tags and protections, and sends no data. */
  async renew(lastFile: Transfer): Promise<Outcome | undefined> {
    const path = this.#pathOf(lastFile);
    try {
      const rewrite = await this.#client.prepareRewrite(path);
      await rewrite.write(rewrite.metadata);
      const { bytes, etag } = await this.#client.head(path);
      return { bytes, resumedBytes: bytes, etag };
    } catch (error) {
      // A key is denied the copy if it may not keep the tags, which an upload would remove.
      if (isDenied(error)) throw error;
      return unlessRefused(error);
    }
  }

  noteWrite({ checkpoint, isLastFile, hasLastFile }: CopyPosition): void {
    if (isLastFile && hasLastFile && checkpoint !== undefined) this.#written.set(parentFolder(checkpoint), checkpoint);
  }

  async *conflicts(): AsyncGenerator<string> {
    const stepOf = (key: string) => this.#roleOf(key).checkpoints.find(({ path }) => path === key)?.step ?? -1;
    const urlOf = (key: string) => `s3://${this.#bucket}/${key}`;
    for (const [run, written] of this.#written) {
      const step = stepOf(written);
      const keys = (await this.#list({ prefix: run, delimiter: '/' }, maxPages)).keys();
      for (const higher of keys.filter((key) => stepOf(key) > step).take(3)) {
        const files = (await this.#list({ prefix: higher }, maxPages)).keys();
        if (!files.some((key) => this.#roleOf(key).last?.of === higher)) continue;
        yield `${urlOf(written)} is now newer than ${urlOf(higher)}, as after a rollback, so a job cannot tell where ` +
          'to resume. Delete the steps that you have given up, in the source too. If there are none, run ' +
          `\`copyset checkpoint accept ${shellWord(urlOf(run))}\` once the run has a rule.`;
        break;
      }
    }
  }

  #pathOf({ name = '' }: Transfer): S3Path {
    return { bucket: this.#bucket, key: this.#prefix + name };
  }

  /** Returns the date of each key, and 0 for each folder. A key that may not list gets nothing. */
  async #list(query: S3ListQuery, pages: number): Promise<Map<string, number>> {
    const dates = new Map<string, number>();
    let read = 0;
    try {
      for await (const { objects, commonPrefixes } of this.#client.list(this.#bucket, query)) {
        for (const { key, modifiedAtMs } of objects) dates.set(key, modifiedAtMs);
        for (const folder of commonPrefixes) dates.set(folder, 0);
        if (++read === pages) break;
      }
    } catch (error) {
      unlessDenied(error);
    }
    return dates;
  }
}

function unlessRefused(error: unknown): undefined {
  if (isCopysetError(error) && error.kind === 'request') return undefined;
  throw error;
}
