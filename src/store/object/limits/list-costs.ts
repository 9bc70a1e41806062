/**
 * Copies and completions work on lists of blocks and parts that their clients have not sent. This file bounds how many
 * of them a team runs, and charges them to its limit on writes. See docs/design/writes.md.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import { KiB } from '../../../base/units.ts';
import type { WritePace } from './contract.ts';

/** Confirming a shared block on its volumes counts as a write of this size. */
export const sharedBlockBytes = KiB;
/** The price of the request covers this much, so that small copies never wait for the team's uploads. */
const includedBytes = 32 * KiB;

/** Collects the small costs of one request, and pays for them in batches. */
export class ListCosts {
  readonly #pace: WritePace | undefined;
  readonly #call: CallOptions;
  #owedBytes = 0;

  constructor(pace: WritePace | undefined, call: CallOptions) {
    this.#pace = pace;
    this.#call = call;
  }

  add(bytes: number): Promise<void> | undefined {
    const owedBytes = this.#owedBytes + bytes;
    const isDue = owedBytes > includedBytes;
    this.#owedBytes = isDue ? 0 : owedBytes;
    return isDue ? this.#pace?.pay(owedBytes, this.#call) : undefined;
  }
}

/** A permit can last as long as the team's limit demands, so teams have no common capacity. */
const ofEachTeam = (capacityOfTeam: number) => ({ capacity: Infinity, capacityOfTeam, maxWaitersOfTeam: 4096 });

/** A request that needs both takes `parts` first. */
export class ListPermits {
  /** Counts the parts that long completions hold in memory. */
  readonly parts = new TeamSemaphore('completions of many parts', ofEachTeam(20_000));
  /** Counts the requests that share or join the blocks of manifests. */
  readonly manifests = new TeamSemaphore('copies and completions of large objects', ofEachTeam(16));
}
