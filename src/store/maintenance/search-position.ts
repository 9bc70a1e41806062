/** Lets a search of the catalog continue after a restart, unless the facts on which it depends have changed. */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { type Clock, isMisdated } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import { dayMs } from '../../base/units.ts';
import { JobPosition } from '../catalog/positions.ts';
import { type SearchPositionRecord, searchPositionCodec } from '../catalog/records/check-positions.ts';
import type { Kv } from '../kv/kv.ts';

/** After a restart, a search that is older than this starts over. */
const maxAgeMs = 2 * dayMs;

type Search = { readonly job: string; readonly facts: readonly unknown[] };

export class SearchPosition {
  readonly #stored: JobPosition<SearchPositionRecord>;
  readonly #clock: Clock;
  readonly #cause: string;
  #beganAtMs: number;

  constructor(context: { readonly kv: Kv; readonly clock: Clock }, { job, facts }: Search) {
    this.#stored = new JobPosition(context, { job, codec: searchPositionCodec });
    this.#clock = context.clock;
    this.#cause = hex(sha256(utf8(JSON.stringify(facts))));
    this.#beganAtMs = Math.floor(context.clock.wallMs());
  }

  async resume(call: CallOptions): Promise<SearchPositionRecord | undefined> {
    const found = await this.#stored.read(call);
    if (found?.cause !== this.#cause || isMisdated(found.beganAtMs, this.#clock)) return undefined;
    if (this.#clock.wallMs() - found.beganAtMs > maxAgeMs) return undefined;
    this.#beganAtMs = found.beganAtMs;
    return found;
  }

  advance({ next }: Pick<SearchPositionRecord, 'next'>, call: CallOptions): Promise<void> {
    return this.#stored.advance({ next, cause: this.#cause, beganAtMs: this.#beganAtMs }, call);
  }

  /** A short search commits nothing, and no search fails because the catalog is read-only. */
  async end(call: CallOptions): Promise<void> {
    if ((await this.#stored.read(call)) !== undefined) await this.#stored.clear(call).catch(throwIfBug);
  }
}
