/** The part of the admin API that handles the outage of a site and its return. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { RejoinReport, TakeOver } from './replication-status.ts';

export type FailoverStep = {
  /**
   * - `bucket`, `group`, `target` and `edge` move from the site `from` to the site `to`.
   * - `pair`: the site `to` becomes the active site of its protected pair.
   * - `standby`: the home `to` stops waiting for the standby `from`, until that site is back.
   * - `rejoin`: the replica in `to` becomes equal to the bucket in its home `from`.
   */
  readonly what: 'bucket' | 'standby' | 'rejoin' | 'pair' | 'group' | 'target' | 'edge';
  /** The name of the bucket, the target or the edge. It is empty for the pair and the group. */
  readonly name: string;
  readonly from: string;
  /** The site that carries out the step. */
  readonly to: string;
  /** A `forced` step can lose something, and needs `force`. With `none`, nothing moves. */
  readonly kind: 'none' | 'planned' | 'forced';
  /** `previewed` and `refused` have changed nothing. A `skipped` step is left out on purpose, and `reason` says why. */
  readonly result: 'previewed' | 'refused' | 'skipped' | 'done' | 'failed';
  readonly reason?: string | undefined;
  readonly error?: { readonly code: string; readonly message: string } | undefined;
  /** For a bucket: what its move loses. */
  readonly takeOver?: TakeOver | undefined;
  /** For a rejoin that is done: what it has changed. */
  readonly rejoin?: RejoinReport | undefined;
};

/** Whether the step of a plan runs only with `force`. */
export function needsForce({ kind, takeOver }: FailoverStep): boolean {
  return kind === 'forced' || takeOver?.lostUploads !== undefined;
}

/** The first report is the plan, and has all steps. Each later report has one step that has ended. */
export type FailoverReport = { readonly isPlan: boolean; readonly steps: readonly FailoverStep[] };

/**
 * Both operations make their plan from the current state of all sites that answer, so a call that was interrupted can
 * be repeated. A step that fails does not stop the others. With `dryRun`, the plan is the only report.
 */
export type FailoverService = {
  /**
   * Moves everything away from the site: its buckets, the group's home, its targets and its edges. What this site
   * cannot take goes to another one. If any step is forced and `force` is not set, all steps are refused.
   */
  failOver(
    input: { readonly from: string; readonly force?: boolean; readonly dryRun?: boolean },
    options?: CallOptions,
  ): AsyncIterable<FailoverReport>;
  /**
   * Rejoins the replicas of this site that need it, and takes back everything that a failover has moved away. With
   * `stay`, nothing moves back, and the other sites keep what they have taken for good. It needs `force` only if this
   * site is still the home of a bucket whose data it has lost. If it finds nothing to do while a site does not
   * answer, it rejects with `site.unreachable`.
   */
  failBack(
    input: { readonly stay?: boolean; readonly force?: boolean; readonly dryRun?: boolean },
    options?: CallOptions,
  ): AsyncIterable<FailoverReport>;
};
