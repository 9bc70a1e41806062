/**
 * How a process becomes a node of a site:
 *
 * 1. It chooses a name, and waits until an earlier process of that name has stopped or has been silent for long enough.
 * 2. It locks the catalog. That excludes a migration and other joining nodes.
 * 3. It takes the lease of its name, with a number that no other node has, and unlocks the catalog.
 */

import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Random } from '../../base/random.ts';
import { maxNodes, type ProcessId } from '../../contracts/storage/ids.ts';
import { lockCatalog } from '../catalog/catalog-lock.ts';
import { type HeartbeatReport, type Lease, takeLease } from '../catalog/lease.ts';
import { LeasedKv } from '../catalog/leased-kv.ts';
import { checkRunning, type NodeState, readSiteState } from '../catalog/nodes.ts';
import { nodeKeys } from '../catalog/records/lease.ts';
import type { Kv } from '../kv/kv.ts';
import { clusterKv } from './cluster-kv.ts';
import { Membership } from './membership.ts';

export type JoinOptions = {
  /** The shared catalog, without a lease. */
  readonly database: Kv;
  /** Unique for this start of the node. */
  readonly process: ProcessId;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly leaseMs: number;
  readonly name: string;
  /** Whether the node may call itself `NAME-2`, `NAME-3` and so on if another node has the name. */
  readonly mayRename?: boolean;
  /** The address of the node's S3 API. */
  readonly endpoint: string;
  readonly report: HeartbeatReport;
  /** Called while the node has to wait, with a sentence that says why. */
  readonly onWaiting?: (reason: string, cause?: 'locked') => void;
  readonly onLapse?: () => void;
  /** Runs while the catalog is locked, before the node has joined. It may reject to prevent the join. */
  readonly whileLocked?: (kv: Kv, name: string) => Promise<void>;
};

export type JoinedNode = {
  /** From 0 to 255; no other node of the site has it. */
  readonly number: number;
  readonly membership: Membership;
  /** The catalog for all work of this node. */
  readonly kv: Kv;
  /** Releases the lease. Call this when nothing writes any more. The database stays open. */
  leave(): Promise<void>;
};

export async function joinCluster(options: JoinOptions, call: CallOptions = {}): Promise<JoinedNode> {
  const { database, clock, random, log, leaseMs } = options;
  for (;;) {
    const name = await waitForName(options, call);
    const taken = await takeNodeLease({ ...options, name }, call);
    if (taken === undefined) continue;
    const { lease, number } = taken;
    const membership = new Membership({ name, kv: database, lease, leaseMs, clock, random: options.random, log });
    const leave = async () => {
      await membership.close();
      await lease.release();
    };
    return { number, membership, kv: clusterKv(database, membership, random), leave };
  }
}

/** Returns a name whose lease is free. */
async function waitForName(options: JoinOptions, call: CallOptions): Promise<string> {
  const { database: kv, process, clock, leaseMs: durationMs, mayRename = false, report, onWaiting } = options;
  for (let attempt = 1; ; attempt++) {
    const name = mayRename && attempt > 1 ? `${options.name}-${attempt}` : options.name;
    const known = (await readSiteState(kv, call)).nodes.find((node) => node.name === name);
    if (known === undefined) return name;
    if (mayRename && known.heartbeat.directory !== report.directory) continue;
    if (!(await checkRunning({ kv, clock, process, durationMs, keys: nodeKeys(name) }, call))) return name;
    if (!mayRename) {
      const advice = 'Stop that process, or give this one another node-name.';
      onWaiting?.(`Another process is running as node ${name}, at ${known.lease.endpoint}. ${advice}`);
    }
  }
}

/** Returns undefined if another process has taken the name meanwhile. */
async function takeNodeLease(
  options: JoinOptions,
  call: CallOptions,
): Promise<{ readonly lease: Lease; readonly number: number } | undefined> {
  const { database: kv, process, clock, leaseMs: durationMs, name, endpoint, report, mayRename = false } = options;
  const holder = { kv, clock, process, durationMs };
  const sinceMs = clock.monotonicMs();
  const onRenewal = (other: { readonly endpoint: string }) => {
    // Nodes that start together wait for each other briefly, which is not worth a warning.
    if (clock.monotonicMs() - sinceMs < durationMs) return;
    options.onWaiting?.(
      `The catalog is locked by ${other.endpoint}. This node joins when that process has finished.`,
      'locked',
    );
  };
  const lock = await lockCatalog({ ...holder, endpoint, onRenewal }, call);
  try {
    const locked = new LeasedKv(kv, lock);
    const { nodes } = await readSiteState(locked, call);
    const known = nodes.find((node) => node.name === name);
    const isAnotherNode = mayRename && known !== undefined && known.heartbeat.directory !== report.directory;
    if (known?.isLive === true || isAnotherNode) return undefined;
    await options.whileLocked?.(locked, name);
    const number = known?.lease.number ?? unusedNumber(nodes);
    const isUnique = nodes.every((node) => node === known || node.lease.number !== number);
    assert(isUnique, 'no two nodes of a site have the same number');
    const free = known?.entries ?? { lease: undefined, heartbeat: undefined };
    const taking = { free, record: { endpoint, number }, report, through: locked };
    const lease = await takeLease({ ...holder, keys: nodeKeys(name), onLapse: options.onLapse }, taking, call);
    return lease && { lease, number };
  } finally {
    await lock.release();
  }
}

function unusedNumber(nodes: readonly NodeState[]): number {
  const used = new Set(nodes.map(({ lease }) => lease.number));
  for (let number = 0; number < maxNodes; number++) if (!used.has(number)) return number;
  throw new CopysetError('precondition_failed', `a site has at most ${maxNodes} nodes, and all numbers are in use`);
}
