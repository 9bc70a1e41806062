/** The nodes of a site, as the catalog knows them. */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Entry, Kv, Revision } from '../kv/kv.ts';
import { expulsion, type LeaseOptions, waitUntilFree } from './lease.ts';
import {
  allLeaseRecords,
  barrierKey,
  type Heartbeat,
  heartbeatCodec,
  type LeaseRecord,
  leaseCodec,
  maintenanceKey,
  nodeKeys,
  nodeOfLeaseKey,
  settingsKey,
} from './records/lease.ts';

/** A node's number is one byte of every version id that it creates. */
export const maxNodes = 256;

export type NodeState = {
  readonly name: string;
  /** Whether the node holds its lease. It may have crashed a moment ago. */
  readonly isLive: boolean;
  readonly isInMaintenance: boolean;
  readonly lease: LeaseRecord;
  readonly heartbeat: Heartbeat;
  readonly entries: { readonly lease: Entry; readonly heartbeat: Entry | undefined };
};

export type SiteState = {
  /** All nodes that have joined and were not forgotten, by name. */
  readonly nodes: readonly NodeState[];
  /** The latest change of settings; undefined if there was none. */
  readonly settings: Entry | undefined;
  /** The revision of the latest barrier; 0 if there was none. */
  readonly barrier: Revision;
};

/** Reads one snapshot. */
export async function readSiteState(kv: Kv, options: CallOptions = {}): Promise<SiteState> {
  const { entries } = await kv.range({ ...allLeaseRecords, limit: 3 * maxNodes + 16 }, options);
  const byKey = new Map(entries.map((entry) => [hex(entry.key), entry]));
  const nodes = entries.flatMap((entry): NodeState[] => {
    const name = nodeOfLeaseKey(entry.key);
    if (name === undefined) return [];
    const lease = leaseCodec.decode(entry.value);
    const beat = byKey.get(hex(nodeKeys(name).heartbeat));
    const heartbeat = beat === undefined ? { count: 0 } : heartbeatCodec.decode(beat.value);
    const flags = { isLive: lease.isReleased !== true, isInMaintenance: byKey.has(hex(maintenanceKey(name))) };
    return [{ name, ...flags, lease, heartbeat, entries: { lease: entry, heartbeat: beat } }];
  });
  return { nodes, settings: byKey.get(hex(settingsKey)), barrier: byKey.get(hex(barrierKey))?.revision ?? 0 };
}

export async function setMaintenance(kv: Kv, name: string, isOn: boolean, options: CallOptions = {}): Promise<void> {
  const key = maintenanceKey(name);
  await kv.commit(isOn ? { put: [{ key, value: Uint8Array.of(1) }] } : { delete: [key] }, options);
}

/** Deletes the records of a node that is down. Rejects with `conflict` if it has started again. */
export async function removeNode(kv: Kv, { name, entries }: NodeState, options: CallOptions = {}): Promise<void> {
  const { lease, heartbeat } = nodeKeys(name);
  const expect = [{ kind: 'value', key: lease, value: entries.lease.value } as const];
  const { committed } = await kv.commit({ expect, delete: [lease, heartbeat, maintenanceKey(name)] }, options);
  if (!committed) throw new CopysetError('conflict', `Node ${name} has started again. Stop it first.`);
}

/**
 * Returns the nodes that are running, and ends the leases of those that have crashed. Telling the two apart takes up to
 * the duration of a lease.
 */
export async function findRunningNodes(
  options: Omit<LeaseOptions, 'keys'>,
  call: CallOptions = {},
): Promise<NodeState[]> {
  const { nodes } = await readSiteState(options.kv, call);
  const live = nodes.filter(({ isLive }) => isLive);
  const isRunning = await Promise.all(live.map(({ name }) => checkRunning({ ...options, keys: nodeKeys(name) }, call)));
  return live.filter((_, at) => isRunning[at]);
}

const renewed = new CopysetError('conflict', 'the lease was renewed');

/** Whether the holder of a lease renews it. If it does not, its lease is ended. */
export async function checkRunning(options: LeaseOptions, { signal }: CallOptions = {}): Promise<boolean> {
  const onRenewal = () => {
    throw renewed;
  };
  try {
    const { lease, heartbeat } = await waitUntilFree(options, { signal, onRenewal });
    if (lease === undefined || leaseCodec.decode(lease.value).isReleased === true) return false;
    const { committed } = await options.kv.commit(expulsion(options.keys, { lease, heartbeat }), { signal });
    return !committed && (await checkRunning(options, { signal }));
  } catch (error) {
    if (error === renewed) return true;
    throw error;
  }
}
