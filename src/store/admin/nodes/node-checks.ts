/** Decides whether an operator may drain, replace or forget a node. Every refusal says what to do instead. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { CatalogDatabase, CatalogMember } from '../../../contracts/admin/catalog-database.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { NodeState } from '../../catalog/nodes.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { disksByNode } from '../../cluster/lost-nodes.ts';
import { type ClassLayout, mostCopies } from '../../layout/layout.ts';
import { findLostObjects } from '../../maintenance/loss-search.ts';
import { classesInUse, planRemoval, type RemovalPlan } from '../../maintenance/removal-plan.ts';
import { whyCodesDoNotFit } from '../../replica/core/code-fit.ts';
import { type Holdings, haveLastCopies, inClasses, weakenedClasses } from '../../replica/core/may-fail.ts';
import { readHoldings } from '../../replica/holdings.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { locateMembers } from '../status/catalog-machines.ts';
import { whyCatalogStops } from '../status/catalog-survival.ts';
import { gatherReports, silentNodes, withOwnReport } from '../status/node-reports.ts';
import { refuseWeakening } from '../status/survival.ts';
import { errorOf, type Refusal } from './refusals.ts';

export type NodeChange = {
  /** `drain`, `replace` or `forget`. */
  readonly change: string;
  readonly node: string;
  readonly by?: string;
  readonly undo?: boolean;
  /** Whether to go ahead although the catalog needs the node, data would survive less, or a disk seems unmounted. */
  readonly force?: boolean | undefined;
};

export type FoundNode = {
  readonly name: string;
  /** Undefined if the node has not started since the catalog was migrated. */
  readonly record: NodeState | undefined;
  readonly disks: readonly RegisteredVolume[];
};

/** `disks` has only those that the change affects. */
export type CheckedChange = FoundNode &
  Pick<RemovalPlan, 'incoming'> & {
    /** The placement classes in use, and the most copies that one of them has. */
    readonly classes: ReadonlySet<number>;
    readonly copies: number;
    readonly holdings: Holdings;
    /** The commit must repeat this check, because another node may be drained at the same time. */
    readonly check: ReturnType<typeof refuseWeakening> | undefined;
  };

const refusal = (message: string) => new CopysetError('precondition_failed', message);

export function clusterOf({ cluster }: ServiceDependencies): Cluster {
  if (cluster !== undefined) return cluster;
  throw refusal('This store runs on one machine and has no nodes. `copyset volume` manages its disks.');
}

export function findNode(deps: ServiceDependencies, name: string): FoundNode {
  const { nodes } = clusterOf(deps);
  const [record, disks] = [nodes.find((node) => node.name === name), disksByNode(deps.storage.registry).get(name)];
  const isAdmitted = deps.admittedNodes?.().some((node) => node.name === name) === true;
  if (record !== undefined || disks !== undefined || isAdmitted) return { name, record, disks: disks ?? [] };
  const known = nodes.map((node) => node.name).join(', ');
  throw new CopysetError('not_found', `There is no node ${name}. The nodes of this site are ${known}.`);
}

export function hasDisksUp(deps: ServiceDependencies, node: string): boolean {
  const { registry } = deps.storage;
  return findNode(deps, node).disks.some(({ entry }) => entry.state === 'active' && registry.isAvailable(entry.id));
}

export async function findDatabase(deps: ServiceDependencies, call: CallOptions): Promise<CatalogDatabase | undefined> {
  const cluster = clusterOf(deps);
  const surveying = deps.voters?.describe(call) ?? cluster.surveyDatabase();
  const [members, reports] = await Promise.all([surveying, gatherReports(deps, call)]);
  return (
    members &&
    locateMembers(members, { name: cluster.name, nodes: cluster.nodes, reports: withOwnReport(deps, reports) })
  );
}

/** Returns a refusal if the node's machine must keep running. `without` has all nodes that are about to be stopped. */
export function whyCatalogNeeds(
  node: string,
  database: CatalogDatabase | undefined,
  without: readonly string[],
): Required<Refusal> | undefined {
  const mayBeThere = ({ nodes, isMachineUnknown }: CatalogMember) => isMachineUnknown || nodes.includes(node);
  const hasMember = database?.members.some((member) => member.state === 'up' && mayBeThere(member)) === true;
  const reason = hasMember ? whyCatalogStops(database, without) : undefined;
  if (reason === undefined) return undefined;
  if (database?.managed !== undefined)
    return {
      losses: [`Node ${node} must keep running. ${reason}`],
      advice:
        'Wait until `copyset status` shows at least three members of etcd, all up and none in maintenance. To stop ' +
        'the site anyway, add --force.',
    };
  return {
    losses: [`The machine of node ${node} must keep running. ${reason}`],
    advice:
      'Bring back or add other servers of the database, and name them in the option catalog of every node. If you ' +
      'stop only Copyset there, or know that the database continues, add --force.',
  };
}

/** A node is drained or replaced so that its machine can be switched off. */
async function catalogRefusal(deps: ServiceDependencies, { node, by, undo, force }: NodeChange, call: CallOptions) {
  if (force === true || undo === true || by === node || findNode(deps, node).record?.isLive !== true) return undefined;
  if (deps.voters !== undefined) {
    const need = await deps.voters.whyNeeded(node, call);
    return need === undefined ? undefined : { losses: [need], advice: 'To continue anyway, add --force.' };
  }
  const inMaintenance = clusterOf(deps).nodes.flatMap(({ name, isInMaintenance }) => (isInMaintenance ? name : []));
  return whyCatalogNeeds(node, await findDatabase(deps, call), [node, ...inMaintenance]);
}

export async function checkNodeChange(
  deps: ServiceDependencies,
  change: NodeChange,
  call: CallOptions,
): Promise<CheckedChange> {
  const { storage, volumeMonitor } = deps;
  await clusterOf(deps).refresh(call);
  await volumeMonitor.round(call.signal ?? new AbortController().signal);
  if (!deps.admittedNodes?.().some(({ name }) => name === change.node)) await deps.refreshAdmittedNodes?.(call);
  const found = findNode(deps, change.node);
  const disks = affectedDisks(deps, change, found);
  const ofCatalog = await catalogRefusal(deps, change, call);
  const ids = disks.map(({ entry }) => entry.id);
  const classes = await classesInUse(storage, call);
  const volumes = storage.registry.all().map(({ entry }) => entry);
  const holdings = await readHoldings(storage, call);
  const placed = { volumes, layouts: holdings.layouts };
  refuseLastCopies(storage, { node: found.name, ids, classes }, holdings);
  if (ids.some((id) => !storage.registry.isAvailable(id))) await refuseWhileDataIsMissing(deps, found.name, call);
  const plan = await planRemoval(storage, ids, { ...call, returns: change.undo });
  // Giving up disks that have failed takes nothing away.
  const mayWeaken = change.undo !== true && ids.some((id) => storage.registry.isAvailable(id));
  if (ofCatalog !== undefined) {
    // The refusal names everything that --force would accept.
    const losses = mayWeaken ? weakenedClasses(placed, { volumes, layouts: plan.layouts }, classes) : [];
    throw errorOf({ ...ofCatalog, losses: [...losses, ...ofCatalog.losses] });
  }
  if (change.undo !== true && disks.some(({ entry }) => entry.state === 'active')) {
    refuseTooFewForCodes(storage, { ...change, ids, classes }, placed);
    // A placement rule can leave a bucket with fewer nodes than the site has, so each layout is checked by itself.
    for (const { copies, copysets } of plan.layouts.filter(({ coded }) => coded === undefined)) {
      const usable = copysets.flat().filter((id) => storage.registry.isAvailable(id));
      refuseTooFew(storage, change, { copies, ids: usable });
    }
    // The data of a node with new disks goes to those disks, which the plan does not know yet.
    if (plan.overfull.length > 0 && (change.by !== change.node || hasDisksUp(deps, change.node)))
      throw refusal(
        `${counted(plan.overfull.length, 'volume lacks', 'volumes lack')} the space for the data of node ` +
          `${found.name}. Add a node or delete data first.`,
      );
  }
  const check = mayWeaken && change.force !== true ? refuseWeakening(classes) : undefined;
  check?.(placed, { volumes, layouts: plan.layouts });
  const copies = mostCopies(plan.layouts);
  return { ...found, disks, classes, copies, holdings, check, incoming: plan.incoming };
}

function affectedDisks(
  deps: ServiceDependencies,
  { change, by, undo }: NodeChange,
  node: FoundNode,
): readonly RegisteredVolume[] {
  const { name, record, disks } = node;
  const isUp = record?.isLive === true;
  const isAvailable = ({ entry }: RegisteredVolume) => deps.storage.registry.isAvailable(entry.id);
  if (change === 'drain') {
    if (!isUp) throw refusal(`Node ${name} is down. Start it, or give it up with ${cmd`copyset node forget ${name}`}.`);
    const silent = disks.find((disk) => ['active', 'draining'].includes(disk.entry.state) && !isAvailable(disk));
    if (silent !== undefined)
      throw refusal(
        `${silent.entry.path} on node ${name} is offline. Bring it back, or run \`copyset volume retire\`.`,
      );
    const inUse = disks.filter(
      ({ entry }) => entry.state === 'draining' || (entry.state === 'active' && undo !== true),
    );
    if (inUse.length > 0) return inUse;
    const missing = undo === true ? 'no drained disks' : 'no disks in use';
    throw refusal(`Node ${name} has ${missing}. \`copyset volume add PATH\` on that node adds a disk, with its data.`);
  }
  if (change === 'forget') {
    if (!isUp) return disks;
    const first = disks.some(({ entry }) => entry.state === 'active')
      ? `Run ${cmd`copyset node drain ${name}`}, and stop`
      : 'Stop';
    throw refusal(`Node ${name} is running. ${first} it. Then run this command again.`);
  }
  if (change !== 'replace' || by === undefined) throw new CopysetError('request.invalid', `unknown change ${change}`);
  if (by !== name) {
    if (hasDisksUp(deps, by)) return disks;
    throw refusal(`Node ${by} has no disks that are up. Start it, or run \`copyset volume add PATH\` there.`);
  }
  if (!isUp) throw refusal(`Node ${name} is down. Start it with its new disks, and run this command again.`);
  const former = disks.filter((disk) => !isAvailable(disk));
  if (former.length > 0) return former;
  throw refusal(
    `All disks of node ${name} are up. Name the node that replaces it: ${cmd`copyset node replace ${name} NEW`}.`,
  );
}

/** The layouts do not show that a block was written while one of its other nodes was down, but this search does. */
async function refuseWhileDataIsMissing(deps: ServiceDependencies, node: string, call: CallOptions): Promise<void> {
  const reports = await gatherReports(deps, call);
  for await (const { object } of findLostObjects(deps.storage, call))
    throw refusal(
      `Some objects of bucket ${object.bucket} have no copy on the available disks, so the disks that ` +
        'are offline may have the last one. Start the nodes that are down. If they are really gone, delete the ' +
        'objects that `copyset object lost` lists, and run this command again.',
    );
  const silent = silentNodes(deps, reports).find((name) => name !== node);
  if (silent === undefined) return;
  throw new CopysetError(
    'node.unreachable',
    `Node ${silent} does not answer, so its copies are in doubt. Run this command again when it is up or down.`,
  );
}

type Leaving = { readonly node: string; readonly ids: readonly VolumeId[]; readonly classes: ReadonlySet<number> };
type Placed = { readonly volumes: readonly VolumeEntry[]; readonly layouts: readonly ClassLayout[] };

/**
 * Only disks that are offline can endanger data. The others serve their copies until those have moved. The blocks in
 * the repair queue are left to `refuseWhileDataIsMissing`, which also knows whether an object still needs them.
 */
export function refuseLastCopies({ registry }: Storage, { node, ids, classes }: Leaving, holdings: Holdings): void {
  const offline = ids.filter((id) => registry.isSilent(id));
  const endangered = inClasses(holdings, classes).layouts.find((layout) =>
    haveLastCopies({ ...holdings, layouts: [layout], queued: new Map() }, offline),
  );
  if (endangered === undefined) return;
  const why = endangered.copies === 1 ? 'some buckets have only one copy' : 'other nodes or disks are offline too';
  throw refusal(
    `Node ${node} may have the last copy of some data, because ${why}. Bring back what is offline. If the data is ` +
      'really gone, give up each disk with `copyset volume retire`, and run this command again.',
  );
}

/** `ids` has the volumes that stay. A node that only replaces its own disks stays too. */
export function refuseTooFew(
  { registry }: Storage,
  { node, by }: NodeChange,
  { copies, ids }: { readonly copies: number; readonly ids: readonly VolumeId[] },
): void {
  const left = new Set(ids.map((id) => registry.nodeOf?.(id))).size;
  if (left >= copies || by === node) return;
  throw refusal(
    `Without node ${node}, ${counted(left, 'node')} would be left for ${copies} copies. ` +
      `Start another node, and run ${cmd`copyset node replace ${node} NEW`}.`,
  );
}

/** Refuses to leave a coded class with a hole, or to drain so many fragments onto one node that it must never fail. */
export function refuseTooFewForCodes(
  { registry }: Storage,
  { node, by, ids, classes }: Leaving & Pick<NodeChange, 'by'>,
  { volumes, layouts }: Placed,
): void {
  const inUse = layouts.filter(({ classId }) => classes.has(classId));
  const after = volumes.filter(({ id }) => !ids.includes(id));
  const crowding = ids.some((id) => registry.isAvailable(id)) ? 'survivable' : 'any';
  const shortfall = whyCodesDoNotFit(inUse, { before: volumes, after, crowding });
  if (shortfall === undefined || by === node) return;
  throw refusal(
    `Without node ${node}, ${shortfall}. Start another node with as many disks, ` +
      `and run ${cmd`copyset node replace ${node} NEW`}.`,
  );
}
