/**
 * Remembers where data sets are, for the scheduler extender. The scheduler places one pod at a time and waits for the
 * extender, and anybody who can create a pod chooses the data set. So every cost has a limit here, and a store that is
 * slow or down only makes the location unknown.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { type Clock, deadline, settlesWithin } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { LocalityService } from '../../../contracts/admin/locality-service.ts';
import { type DataLocation, type DataSet, locateDataSet } from './data-set.ts';

export const cacheLimits = {
  /** A larger data set is judged by its first pages. Its blocks are spread evenly, so more would say nothing new. */
  pages: 3,
  dataSets: 256,
  lookupsAtOnce: 4,
  /**
   * Pods wait for a lookup only during its first second, so a slow store delays the queue once and not for each pod.
   */
  waitMs: 1_000,
  lookupMs: 10_000,
  /** A result or a failure is used this long before the store is asked again. */
  keepMs: 30_000,
} as const;

type Entry = {
  readonly startedMs: number;
  readonly lookup: Promise<void>;
  /** While the lookup runs, this is the result of the one before. */
  location: DataLocation | undefined;
};

/** The signal ends all lookups. */
export type CacheDependencies = CallOptions & {
  readonly admin: LocalityService;
  readonly clock: Clock;
  readonly log: Log;
};

export class LocationCache {
  readonly #deps: CacheDependencies;
  /** In the order in which the lookups began. */
  readonly #entries = new BoundedMap<string, Entry>(cacheLimits.dataSets);
  #lookups = 0;

  constructor(deps: CacheDependencies) {
    this.#deps = deps;
  }

  /** Returns undefined if the location is unknown. Never rejects; failures are logged. */
  async find(dataSet: DataSet): Promise<DataLocation | undefined> {
    const { clock, log } = this.#deps;
    const name = `s3://${dataSet.bucket}/${dataSet.key}`;
    let entry = this.#entries.get(name);
    const isFresh = entry !== undefined && clock.monotonicMs() - entry.startedMs < cacheLimits.keepMs;
    if (!isFresh && this.#lookups < cacheLimits.lookupsAtOnce) entry = this.#startLookup(name, dataSet);
    if (entry === undefined) return undefined;
    const waitMs = entry.startedMs + cacheLimits.waitMs - clock.monotonicMs();
    // An earlier result may be days old, so it is used only if the store is slow.
    if (waitMs > 0 && !(await settlesWithin(entry.lookup, waitMs, { clock })))
      log.warn('The store is slow, so pods get an earlier preference or none until it has answered.', {
        dataSet: name,
      });
    return entry.location;
  }

  #startLookup(name: string, dataSet: DataSet): Entry {
    this.#lookups += 1;
    const lookup = this.#locate(name, dataSet).then((location) => {
      this.#lookups -= 1;
      entry.location = location;
    });
    const entry: Entry = {
      startedMs: this.#deps.clock.monotonicMs(),
      lookup,
      location: this.#entries.get(name)?.location,
    };
    this.#entries.set(name, entry);
    return entry;
  }

  async #locate(name: string, dataSet: DataSet): Promise<DataLocation | undefined> {
    const { admin, clock, log, signal } = this.#deps;
    using limit = deadline(clock, cacheLimits.lookupMs, 'the lookup', { signal });
    try {
      return await locateDataSet(admin, dataSet, { maxPages: cacheLimits.pages, signal: limit.signal });
    } catch (error) {
      const reason = toCopysetError(error).message;
      log.warn('A data set was not located, so its pods get no preference.', { dataSet: name, reason });
      return undefined;
    }
  }
}
