/**
 * Remembers where listings have found only delete markers and old versions. A listing that begins at such a *gap* jumps
 * to its end, if the change log shows that nothing in it has changed. So a client that repeats a request gets further
 * each time, and never misses an object.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { BoundedMap } from '../../base/bounded-map.ts';
import { compareBytes } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import { type KeyListing, type KeyQuery, listKeys } from './listing.ts';
import type { BucketRecord } from './records/bucket.ts';
import { versionsIn } from './records/version.ts';

type Gap = {
  /** These are values of `after`. The pages from `start` up to `end` were empty. */
  readonly start: string;
  readonly end: string;
  readonly records: number;
  /** The gap is still empty unless it has changed since this revision. */
  readonly revision: Revision;
  readonly incarnation: string;
};

const maxGaps = 1_000;
const changesPerRead = 500;
/** A request reads at most this many changed records to check a gap, and fewer than the gap has. */
const maxCheckedRecords = 200_000;

export class ListingGaps {
  readonly #kv: Kv;
  readonly #byStart = new BoundedMap<string, Gap>(maxGaps);
  readonly #byEnd = new BoundedMap<string, Gap>(maxGaps);

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** Works like `listKeys`, on a view of the same store. The changes that it reads count as hidden records. */
  async list(kv: Kv, bucket: BucketRecord, query: KeyQuery, options: CallOptions): Promise<KeyListing> {
    const nameOf = (after: string) => JSON.stringify([bucket.id, query.prefix, query.delimiter, after]);
    const keep = (gap: Gap) => {
      this.#byStart.set(nameOf(gap.start), gap);
      this.#byEnd.set(nameOf(gap.end), gap);
    };
    const known = this.#byStart.get(nameOf(query.after));
    const { valid, checked = 0 } = known === undefined ? {} : await this.#check(bucket, query.prefix, known, options);
    if (valid === undefined) this.#byStart.delete(nameOf(query.after));
    else keep(valid);

    const after = valid?.end ?? query.after;
    const page = await listKeys(kv, bucket, { ...query, after }, options);
    if (page.next !== undefined && page.versions.length + page.commonPrefixes.length === 0) {
      const { incarnation } = await this.#kv.status(options);
      const before = this.#byEnd.get(nameOf(after)) ?? {
        start: after,
        records: 0,
        revision: page.revision,
        incarnation,
      };
      const revision = Math.min(before.revision, page.revision);
      keep({ ...before, end: page.next, records: before.records + page.hiddenRecords, revision });
    }
    return { ...page, hiddenRecords: page.hiddenRecords + checked };
  }

  /** `valid` is the gap at the current revision, if it is certainly unchanged. */
  async #check({ id }: BucketRecord, prefix: string, gap: Gap, options: CallOptions): Promise<Checked> {
    const { revision, incarnation } = await this.#kv.status(options);
    let checked = 0;
    if (incarnation !== gap.incarnation || revision < gap.revision) return { checked };
    const { from } = versionsIn(id, gap.start.startsWith(prefix) ? gap.start : prefix);
    const { to } = versionsIn(id, gap.end);
    const isInGap = (key: Uint8Array) => compareBytes(from, key) <= 0 && compareBytes(key, to) < 0;
    for (let after = gap.revision; after < revision; ) {
      const changes = await this.#kv.changes(after, changesPerRead, options).catch(unlessCompacted);
      if (changes === undefined) return { checked };
      const keys = changes.flatMap(({ puts, deletes }) => [...puts.map(({ key }) => key), ...deletes]);
      checked += keys.length;
      if (keys.some(isInGap) || checked > Math.min(gap.records, maxCheckedRecords)) return { checked };
      after = changes.at(-1)?.revision ?? revision;
    }
    return { checked, valid: { ...gap, revision } };
  }
}

type Checked = { readonly checked: number; readonly valid?: Gap };

function unlessCompacted(error: unknown): undefined {
  if (!isCopysetError(error, 'kv.compacted')) throw error;
}
