/** The nodes of a site, as the catalog knows them. */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, successor } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { maxNodes } from '../../contracts/storage/ids.ts';
import type { Commit, Entry, Kv, Revision } from '../kv/kv.ts';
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
  nodeOfKey,
  settingsKey,
} from './records/lease.ts';
import { absent, transact } from './stored.ts';

/** The value of a maintenance flag that stays until an operator clears it. Any other value is provisional. */
const acceptedFlag = Uint8Array.of(1);

export type NodeState = {
  readonly name: string;
  /** Whether the node holds its lease. It may have crashed a moment ago. */
  readonly isLive: boolean;
  readonly isInMaintenance: boolean;
  /** Whether the maintenance still depends on a check; see `tryMaintenance`. */
  readonly isMaintenanceProvisional: boolean;
  readonly lease: LeaseRecord;
  readonly heartbeat: Heartbeat;
  readonly entries: { readonly lease: Entry; readonly heartbeat: Entry | undefined };
};

export type SiteState = {
  /** All nodes that have joined and were not forgotten, by name. */
  readonly nodes: readonly NodeState[];
  /** The latest change of settings; undefined if there was none. */
  readonly settings: Entry | undefined;
  /** The latest barrier; undefined if there was none. */
  readonly barrier: Entry | undefined;
  /** See `RangeResult`. */
  readonly doubtedTo?: Revision | undefined;
  /** See `RangeResult`. */
  readonly restarts?: number | undefined;
};

type SiteRead = CallOptions & { readonly known?: readonly NodeState[]; readonly isUrgent?: boolean };

/** The records fit into one page, and so into one snapshot, unless hundreds of nodes list each other as unreachable. */
async function readLeaseRecords(kv: Kv, { isUrgent = false, signal }: SiteRead) {
  const options = { signal };
  const query = { ...allLeaseRecords, limit: 3 * maxNodes + 16, isUrgent };
  let page = await kv.range(query, options);
  const entries = [...page.entries];
  while (page.more) {
    page = await kv.range({ ...query, from: successor((entries.at(-1) as Entry).key) }, options);
    entries.push(...page.entries);
  }
  return { entries, doubtedTo: page.doubtedTo, restarts: page.restarts };
}

/** The records that are the same as in `known`, an earlier result, are not decoded again. */
export async function readSiteState(kv: Kv, { known = [], ...options }: SiteRead = {}): Promise<SiteState> {
  const { entries, ...signs } = await readLeaseRecords(kv, options);
  const byNode = (kind: Parameters<typeof nodeOfKey>[1]) => {
    const found = new Map<string, Entry>();
    for (const entry of entries) {
      const name = nodeOfKey(entry.key, kind);
      if (name !== undefined) found.set(name, entry);
    }
    return found;
  };
  const [beats, inMaintenance] = [byNode('nodeHeartbeat'), byNode('maintenance')];
  const before = new Map(known.map((node) => [node.name, node]));
  const nodes = Array.from(byNode('nodeLease'), ([name, entry]): NodeState => {
    const [old, beat] = [before.get(name), beats.get(name)];
    const lease = old && hasSameValue(old.entries.lease, entry) ? old.lease : leaseCodec.decode(entry.value);
    const kept = old && hasSameValue(old.entries.heartbeat, beat) ? old.heartbeat : undefined;
    const heartbeat = beat === undefined ? { count: 0 } : (kept ?? heartbeatCodec.decode(beat.value));
    const flag = inMaintenance.get(name);
    return {
      name,
      isLive: lease.isReleased !== true,
      isInMaintenance: flag !== undefined,
      isMaintenanceProvisional: flag !== undefined && !equalBytes(flag.value, acceptedFlag),
      lease,
      heartbeat,
      entries: { lease: entry, heartbeat: beat },
    };
  });
  // These two keys come after those of all leases and heartbeats.
  const find = (key: Uint8Array) => entries.findLast((entry) => equalBytes(entry.key, key));
  return { nodes, settings: find(settingsKey), barrier: find(barrierKey), ...signs };
}

function hasSameValue(left: Entry | undefined, right: Entry | undefined): boolean {
  return left !== undefined && right !== undefined && equalBytes(left.value, right.value);
}

export async function setMaintenance(kv: Kv, name: string, isOn: boolean, options: CallOptions = {}): Promise<void> {
  const key = maintenanceKey(name);
  await kv.commit(isOn ? { put: [{ key, value: acceptedFlag }] } : { delete: [key] }, options);
}

/**
 * Sets the flag provisionally, and keeps it only if `check` finds no refusal. Returns undefined if the check has passed
 * but must be repeated, because another command has changed the flag meanwhile.
 *
 * A provisional flag has a random value. Overlapping commands share it, and the first that ends accepts or deletes
 * exactly that value. So a refusal never clears an accepted flag, and the next command settles what a crash has left.
 * The commits take no signal, because one that was aborted could still set the flag after the cleanup.
 */
export async function tryMaintenance<Outcome extends { readonly refusal: unknown }>(
  { kv, random }: { readonly kv: Kv; readonly random: Random },
  name: string,
  check: () => Promise<Outcome>,
): Promise<Outcome | undefined> {
  const [key, own] = [maintenanceKey(name), random.bytes(8)];
  let value: Uint8Array = own;
  const settle = async (change: Commit) =>
    equalBytes(value, acceptedFlag) ||
    (await kv.commit({ expect: [{ kind: 'value', key, value }], ...change })).committed;
  try {
    value = await transact(kv, async () => {
      const found = await kv.get(key);
      const commit = found === undefined ? { expect: [absent(key)], put: [{ key, value: own }] } : {};
      return { commit, value: found?.value ?? own };
    });
    const outcome = await check();
    if (outcome.refusal !== undefined) return outcome;
    if (!(await settle({ put: [{ key, value: acceptedFlag }] }))) return undefined;
    value = acceptedFlag;
    return outcome;
  } finally {
    await settle({ delete: [key] });
  }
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
