/** Keeps the configuration of a load balancer in step with the nodes of a site. */

import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { type Ask, askForPool, type SiteAdmin } from './ask-sites.ts';
import { install, type Target } from './install.ts';
import type { Pool } from './pool.ts';

export type WatchEvent =
  | { readonly event: 'reloaded'; readonly pool: Pool }
  /** The configuration stays as it is. A problem that lasts is reported once a minute. */
  | { readonly event: 'failed'; readonly message: string }
  /** The problem has ended, and the configuration needed no change. */
  | { readonly event: 'recovered' };

type Admins = readonly SiteAdmin[];

export type WatchOptions = Target & {
  /**
   * One client for each node that can be asked. After a failure the next one is used, because a node that is cut off
   * from the catalog still accepts calls.
   */
  readonly admins: Admins;
  /** The same for the second site, if there is one. */
  readonly secondAdmins?: Admins | undefined;
  readonly clock: Clock;
};

const pollMs = 2_000;
const askMs = 10_000;
const repeatProblemMs = 60_000;

/**
 * Runs until the signal aborts. No failure ends it, because the store or the balancer may only be restarting. The first
 * round always reloads, because a previous run may have been killed between writing the file and reloading.
 */
export async function* watch(options: WatchOptions, { signal }: CallOptions): AsyncGenerator<WatchEvent> {
  const { clock } = options;
  const follower = new Follower(options);
  let reportedAtMs: number | undefined;
  while (!signal?.aborted) {
    try {
      const pool = await follower.round({ signal });
      if (pool !== undefined) yield { event: 'reloaded', pool };
      else if (reportedAtMs !== undefined) yield { event: 'recovered' };
      reportedAtMs = undefined;
    } catch (error) {
      if (signal?.aborted) return;
      if (isCopysetError(error, 'bug')) throw error;
      if (reportedAtMs === undefined || clock.monotonicMs() - reportedAtMs >= repeatProblemMs) {
        reportedAtMs = clock.monotonicMs();
        yield { event: 'failed', message: (error as Error).message };
      }
    }
    await clock.sleep(pollMs, { signal }).catch(() => undefined); // An abort ends the loop.
  }
}

class Follower {
  readonly #options: WatchOptions;
  #installed: { readonly pool: Pool; readonly text: string | undefined } | undefined;
  /** The time since which a node of the installed configuration has been missing. */
  #missingSinceMs: number | undefined;
  readonly #failedCalls = new Map<Admins, number>();

  constructor(options: WatchOptions) {
    this.#options = options;
  }

  /** Returns the pool if the balancer was reloaded. */
  async round(call: CallOptions): Promise<Pool | undefined> {
    const { balancer, settings, admins, secondAdmins } = this.#options;
    const second = secondAdmins && this.#askingOneOf(secondAdmins, call);
    const pool = await askForPool(this.#askingOneOf(admins, call), second, settings);
    const text = balancer.render(pool, settings);
    if (this.#waitsForHealthCheck(pool) || text === this.#installed?.text) return undefined;
    // A reload that fails may still have taken effect, so afterwards not even the old text counts as loaded.
    this.#installed &&= { ...this.#installed, text: undefined };
    await install(this.#options, pool, text, call);
    this.#installed = { pool, text };
    this.#missingSinceMs = undefined;
    return pool;
  }

  #askingOneOf(admins: Admins, call: CallOptions): Ask {
    return async (question) => {
      const failedCalls = this.#failedCalls.get(admins) ?? 0;
      const admin = admins[failedCalls % admins.length];
      assert(admin !== undefined, 'there is a node to ask');
      using limit = deadline(this.#options.clock, askMs, 'asking for the nodes', call);
      try {
        return await question(admin, { signal: limit.signal });
      } catch (error) {
        this.#failedCalls.set(admins, failedCalls + 1);
        throw error;
      }
    };
  }

  #waitsForHealthCheck({ nodes }: Pool): boolean {
    const { balancer, clock } = this.#options;
    const isMissing = this.#installed?.pool.nodes.some(({ name }) => !nodes.some((node) => node.name === name));
    this.#missingSinceMs = isMissing ? (this.#missingSinceMs ?? clock.monotonicMs()) : undefined;
    return this.#missingSinceMs !== undefined && clock.monotonicMs() - this.#missingSinceMs < balancer.keepsDeadNodesMs;
  }
}
