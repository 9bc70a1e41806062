/** Remembers where the bucket logs end. The cursor names the logs that have grown, so only their heads are read. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { Clock } from '../../../../base/clock.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { logCursorKey } from '../../../../store/catalog/positions.ts';
import {
  type LogCursor,
  logCursorCodec,
  logHeadCodec,
  logHeadKey,
} from '../../../../store/catalog/records/bucket-log.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import { readAllHeads } from './read-log.ts';
import { grownBetween } from './recent-appends.ts';

/** The cursor does not name a log that was deleted or has begun again, so all heads are read after this time. */
const maxAgeMs = 10_000;
const maxSingleReads = 32;

type End = { readonly id: BucketId; readonly nonce: string };

/** The nonces were read after the cursor. */
type Snapshot = {
  readonly cursor: LogCursor | undefined;
  readonly nonces: ReadonlyMap<BucketId, string | undefined>;
  readonly untilMs: number;
};

export class LogEnds {
  readonly #kv: Kv;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #known: Snapshot = { cursor: undefined, nonces: new Map(), untilMs: 0 };

  constructor(kv: Kv, clock: Pick<Clock, 'monotonicMs'>) {
    this.#kv = kv;
    this.#clock = clock;
  }

  /** Returns the buckets whose logs do not end at the given positions. */
  async findChanged(ends: readonly End[], call: CallOptions): Promise<BucketId[]> {
    const { nonces } = await this.#update(ends, call);
    return ends.filter(({ id, nonce }) => nonces.get(id) !== nonce).map(({ id }) => id);
  }

  async #update(ends: readonly End[], call: CallOptions): Promise<Snapshot> {
    const known = this.#known;
    const nowMs = this.#clock.monotonicMs();
    const cursor = (await readRecord(this.#kv, logCursorCodec, logCursorKey, call))?.record;
    const hasGrown = cursor === undefined ? () => true : grownBetween(known.cursor, cursor);
    const nonces = new Map(known.nonces.entries().filter(([id]) => !hasGrown(id)));
    const doubtful = ends.filter(({ id, nonce }) => nonces.get(id) !== nonce);
    if (nowMs < known.untilMs && doubtful.length <= maxSingleReads) {
      for (const { id } of doubtful)
        nonces.set(id, (await readRecord(this.#kv, logHeadCodec, logHeadKey(id), call))?.record.end.nonce);
      this.#known = { ...known, cursor, nonces };
    } else {
      const heads = await readAllHeads(this.#kv, call);
      const all = new Map(heads.entries().map(([id, { record }]) => [id, record.end.nonce] as const));
      this.#known = { cursor, nonces: all, untilMs: nowMs + maxAgeMs };
    }
    return this.#known;
  }
}
