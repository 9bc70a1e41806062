/**
 * The collector of each slice has a cursor in the change log while it marks. It writes the cursor again every few
 * seconds, and removes it at the end. A crash leaves the cursor behind, and the log would grow until the slice's next
 * pass, which can be weeks away. So a cursor that has not been written for hours is removed.
 *
 * That cannot cost data. A pass that needs changes which were trimmed fails with `kv.compacted`.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex, prefixEnd } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { allCursors, cursorCodec, cursorKey } from '../../catalog/records/cursor.ts';
import { scanRecords, unchanged } from '../../catalog/stored.ts';
import type { Kv, Revision } from '../../kv/kv.ts';
import { firstPrefixOf, type Slice } from './slices.ts';

const firstName = 'collector';
/** A pass does not write its cursor while it waits for a manifest, which can take an hour. */
const abandonedAfterMs = 3 * 3_600_000;

/** The name depends only on where the slice begins, so the first half of a divided slice replaces its cursor. */
export function cursorNameOf({ from }: Slice): string {
  return from === 0 ? firstName : `${firstName} ${firstPrefixOf(from).toString(16).padStart(4, '0')}`;
}

type Sighting = { readonly written: Revision; readonly sinceMs: number };

export class AbandonedCursors {
  static readonly pauseMs = 600_000;
  readonly #kv: Kv;
  readonly #clock: Clock;
  /** For each cursor, the commit that wrote it, and since when it is known on the monotonic clock. */
  #seen: ReadonlyMap<string, Sighting> = new Map();

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
  }

  async round(call: CallOptions = {}): Promise<void> {
    const from = cursorKey(firstName);
    const seen = new Map<string, Sighting>();
    for await (const cursor of scanRecords(
      this.#kv,
      cursorCodec,
      { from, to: prefixEnd(from) ?? allCursors.to },
      call,
    )) {
      const nowMs = this.#clock.monotonicMs();
      const earlier = this.#seen.get(hex(cursor.key));
      const sinceMs = earlier?.written === cursor.revision ? earlier.sinceMs : nowMs;
      if (nowMs - sinceMs < abandonedAfterMs) seen.set(hex(cursor.key), { written: cursor.revision, sinceMs });
      else await this.#kv.commit({ expect: [unchanged(cursor)], delete: [cursor.key] }, call);
    }
    this.#seen = seen;
  }
}
