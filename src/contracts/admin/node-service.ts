/** The part of the admin API that changes the nodes of a site. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { Backend, Survival } from './site-status.ts';

/** `by` is the node that takes over. It can be the same node, if that has new, empty disks. */
export type NodeReplacement = { readonly node: string; readonly by: string } & Forcing;

/** With `force`, an operation goes ahead although the catalog needs the node's machine, or data would survive less. */
type Forcing = { readonly force?: boolean };

/** An estimate says what a change would move. The sizes come from a sample. */
export type MoveEstimate = {
  /** The number of volumes that would be taken out. */
  readonly volumes: number;
  readonly bytes: number;
  readonly blocks: number;
  /** The number of volumes that would receive copies. */
  readonly receivers: number;
  readonly durationMs: number;
  /** The rate of one receiving volume on which `durationMs` is based: the option `repair-rate`, or an assumption. */
  readonly bytesPerSecond: number;
};

/** A node as a load balancer sees it. */
export type BalancedNode = {
  readonly name: string;
  /** Absent unless the node holds its lease and its S3 API listens. */
  readonly backend?: Backend | undefined;
  /** Whether the node is in maintenance, or all its disks are being drained or were drained. */
  readonly isLeaving: boolean;
};

/** The node may be stopped if neither field is present. Each has full sentences. */
export type StopCheck = {
  /** Why requests would fail without the node for the time being. */
  readonly waitFor?: string | undefined;
  /** Why they would fail even after all repairs, as with a bucket that has one copy. */
  readonly refusal?: string | undefined;
};

export type FormatLevels = {
  /** The store writes no format above this level. */
  readonly enabled: number;
  /** The highest level that all nodes support, in all sites of the group. */
  readonly available: number;
};

/**
 * All operations reject with `precondition_failed`, and change nothing, if the change would endanger the last copies of
 * some data, or leave too few nodes or too little space. Those that prepare a running node to be stopped also reject
 * if the catalog would stop without its machine.
 */
export type NodeService = {
  /** Moves all copies away from a node that is up. With `undo`, its disks are used again. */
  drainNode(
    input: { readonly node: string; readonly undo?: boolean } & Forcing,
    options?: CallOptions,
  ): AsyncIterable<JobProgress>;
  /** Moves or restores the copies of a node on the others, and then removes its disks from the site. */
  replaceNode(input: NodeReplacement, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Restores the copies of a node that is down on the others, and then removes it from the site. */
  forgetNode(input: { readonly node: string }, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Makes the checks of an operation above, and changes nothing. `change` is `drain`, `replace` or `forget`. */
  estimateNodeChange(
    input: { readonly change: string; readonly node: string; readonly by?: string; readonly undo?: boolean } & Forcing,
    options?: CallOptions,
  ): Promise<MoveEstimate>;
  /**
   * Keeps the site from giving up a node, or all nodes if none is named. For one node, it rejects if reads or writes
   * would fail without the nodes in maintenance. Returns what the site survives without them.
   */
  setMaintenance(
    input: { readonly node?: string; readonly isOn?: boolean } & Forcing,
    options?: CallOptions,
  ): Promise<Survival>;
  /** Makes the check of `setMaintenance` for a restart of the node that is asked, and changes nothing. */
  checkStop(input: Record<never, never>, options?: CallOptions): Promise<StopCheck>;
  /**
   * Lists the nodes, or the only server, for load balancers. Unlike `status`, it answers from memory, so it stays quick
   * under load. Rejects with `not_serving` if the node has lost the catalog, because its list may be outdated.
   */
  listBackends(input: Record<never, never>, options?: CallOptions): Promise<readonly BalancedNode[]>;
  /** With `enable`, raises the store's format level as far as all nodes support it. That cannot be undone. */
  formatLevel(input: { readonly enable?: boolean }, options?: CallOptions): Promise<FormatLevels>;
};
