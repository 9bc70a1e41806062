/** Watches the set of another site, and takes it over if that site is down. Every node does so. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import { isAhead } from '../../protocol/core/sets.ts';
import { type ArbiterRecord, isClaim, maxSilenceMs, mayClaim, readEntry, type Silence } from './arbiter.ts';
import { exchangeSets, wouldTakeOver } from './exchange.ts';
import { readSets, type Sides, theirSet } from './records.ts';
import { finishTakingOver, takeOverSet } from './take-over-set.ts';

/** A call to a site that has lost power hangs for seconds, so it begins before the silence is long enough. */
const askAfterMs = maxSilenceMs / 2;

export class StandbyWatch {
  /** What the last read of the arbiter has found. */
  seen: { readonly record: ArbiterRecord | undefined; readonly isReady: boolean } | undefined;
  /** Why the last round has failed. */
  failure: string | undefined;
  readonly silence: Silence;

  constructor(silence: Silence) {
    this.silence = silence;
  }

  /** Any node may take over, because the coordinator may be the one that lacks the arbiter. */
  async round(sides: Sides, options: CallOptions): Promise<void> {
    try {
      await this.#attempt(sides, options);
    } catch (error) {
      throwIfBug(error);
      this.failure = toCopysetError(error).message;
    }
  }

  async #attempt(sides: Sides, options: CallOptions): Promise<void> {
    const readOwn = async () => (await readSets(sides.deps.context.kv, sides.site, options)).record;
    if ((await readOwn()).isTakingOver === true) await finishTakingOver(sides, options);
    const entry = await readEntry(sides, theirSet(sides), options);
    const { record } = entry;
    const own = await readOwn();
    this.silence.note(entry);
    this.seen = { record, isReady: mayClaim(record, own) };
    this.failure = undefined;
    const isSilent = (ms: number) => isClaim(record) || this.silence.ms >= ms;
    if (!this.seen.isReady || !isSilent(askAfterMs) || !(await wouldTakeOver(sides, own, options))) return;
    // The home is asked even if this site has claimed the set. The claim may date from before a crash, and the home may
    // have returned since.
    const home = await exchangeSets(sides, { isForFailover: true }, options).catch(throwIfBug);
    if (home?.servesOwnSet === true && !isAhead(own, home.theirs)) return;
    if (isSilent(maxSilenceMs)) await takeOverSet(sides, entry, own, options);
  }
}
