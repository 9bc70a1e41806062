/**
 * Finds the objects of a target in its listing, while the source is walked in the same order. It skips the stretches
 * that the source lacks, so a few files cost little even if the target has millions of objects.
 */
import { throwIfBug } from '../../../base/errors.ts';
import type { S3Client, S3ListedObject } from '../../../clients/s3/client.ts';
import { compareNames } from '../import/sorted-listing.ts';

const pageKeys = { min: 16, max: 1000, perLookup: 8 };

export class TargetListing {
  readonly #client: S3Client;
  readonly #bucket: string;
  readonly #prefix: string;
  #page = new Map<string, S3ListedObject>();
  /** The last key of the page, or undefined if the listing has ended. */
  #lastKey: string | undefined = '';
  /** How many lookups the page has served. It decides the size of the next one. */
  #lookups = pageKeys.max;

  constructor(client: S3Client, bucket: string, prefix: string) {
    this.#client = client;
    this.#bucket = bucket;
    this.#prefix = prefix;
  }

  /**
   * Call this for one key at a time, in ascending order. Undefined does not prove that the object is missing, because
   * the key may be denied the listing, and some services omit or misplace objects.
   */
  async find(key: string): Promise<S3ListedObject | undefined> {
    while (!this.#page.has(key) && this.#lastKey !== undefined && compareNames(this.#lastKey, key) < 0)
      await this.#readPage(this.#lastKey, key);
    this.#lookups += 1;
    return this.#page.get(key);
  }

  async #readPage(lastKey: string, wanted: string): Promise<void> {
    const justBefore = wanted.replace(/.$/su, '');
    const after = compareNames(lastKey, justBefore) < 0 ? justBefore : lastKey;
    const useful = Math.max(pageKeys.min, pageKeys.perLookup * this.#lookups, this.#lookups === 0 ? pageKeys.max : 0);
    const query = { prefix: this.#prefix, after, pageKeys: Math.min(pageKeys.max, useful) };
    const objects = (await this.#firstObjects(query).catch(throwIfBug)) ?? [];
    this.#page = new Map(objects.map((object) => [object.key, object]));
    this.#lookups = 0;
    const last = objects.at(-1)?.key;
    // A service that ignores `after` would be asked forever.
    this.#lastKey = last !== undefined && compareNames(after, last) < 0 ? last : undefined;
  }

  async #firstObjects(query: Parameters<S3Client['list']>[1]): Promise<readonly S3ListedObject[]> {
    for await (const { objects } of this.#client.list(this.#bucket, query)) if (objects.length > 0) return objects;
    return [];
  }
}
