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

/** Two plans have the same outline if they do the same and risk the same. Times and counts may differ. */
export function outlineOfPlan(steps: readonly FailoverStep[]): string {
  const outline = (step: FailoverStep) => {
    const { what, name, from, to, kind, result, takeOver } = step;
    const risks = [needsForce(step), takeOver?.isLossless, takeOver?.via, takeOver?.silentSites];
    return JSON.stringify([what, name, from, to, kind, result, risks]);
  };
  return steps.map(outline).sort().join();
}

/** The first report is the plan, and has all steps. Each later report has one step that has ended. */
export type FailoverReport = {
  readonly isPlan: boolean;
  readonly steps: readonly FailoverStep[];
  /** Only in the plan: a digest of its outline. */
  readonly planId?: string | undefined;
};

export type FailoverMode = {
  readonly force?: boolean;
  readonly dryRun?: boolean;
  /** The id from a dry run. If the plan is another one by now, the call rejects with `conflict` and changes nothing. */
  readonly planId?: string | undefined;
};

/**
 * Both operations make their plan from the current state of all sites that answer, so a call that was interrupted can
 * be repeated. A step that fails does not stop the others. With `dryRun`, the plan is the only report.
 */
export type FailoverService = {
  /**
   * Moves everything away from the site: its buckets, the group's home, its targets and its edges. What this site
   * cannot take goes to another one. If any step is forced and `force` is not set, all steps are refused.
   */
  failOver(input: { readonly from: string } & FailoverMode, options?: CallOptions): AsyncIterable<FailoverReport>;
  /**
   * Rejoins the replicas of this site that need it, and takes back everything that a failover has moved away. With
   * `stay`, nothing moves back, and the other sites keep what they have taken for good. It needs `force` only if this
   * site is still the home of a bucket whose data it has lost. If it finds nothing to do while a site does not
   * answer, it rejects with `site.unreachable`.
   */
  failBack(input: { readonly stay?: boolean } & FailoverMode, options?: CallOptions): AsyncIterable<FailoverReport>;
};
