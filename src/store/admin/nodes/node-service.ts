/**
 * The admin operations that drain, replace and forget nodes. Each one changes the node's disks in the catalog and then
 * only waits for the repair, so the data keeps moving if the node that was asked fails.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import type { Finding, JobKind } from '../../../contracts/admin/contract.ts';
import type { MoveEstimate, NodeService } from '../../../contracts/admin/node-service.ts';
import { supportedFormatLevel } from '../../../contracts/storage/format-level.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { raiseFormatLevel, readAvailableLevel, readFormatLevel } from '../../catalog/format-level.ts';
import { removeNode } from '../../catalog/nodes.ts';
import { endAdmission } from '../../catalog/records/site.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { disksByNode } from '../../cluster/lost-nodes.ts';
import type { NewDisks } from '../../cluster/node-calls.ts';
import { isDiskUnmounted } from '../../maintenance/adopt.ts';
import { asLost } from '../../maintenance/volume-monitor.ts';
import { changeManyVolumes } from '../../replica/change-volumes.ts';
import { atCommit } from '../../replica/holdings.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import { sharesDiskWith } from '../../startup/volumes/volumes.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { listBackends } from '../status/site-status.ts';
import { giveUpOwnDisks } from '../volumes/gone-disks.ts';
import { refuseOnlyCopies } from '../volumes/only-copies.ts';
import { operatorReason, register } from '../volumes/volume-service.ts';
import { runChange, waitForAllMoves, waitUntilEmpty, waitUntilRestored } from '../volumes/wait-for-repair.ts';
import {
  checkNodeChange,
  clusterOf,
  findNode,
  hasDisksUp,
  type NodeChange,
  refuseLastCopies,
  refuseTooFew,
  refuseTooFewForCodes,
} from './node-checks.ts';
import { changeMaintenance, checkStop } from './node-stops.ts';
import { errorOf } from './refusals.ts';

/** A hard disk can receive about this much while it also serves clients. */
const assumedPerSecond = { bytes: 50e6, blocks: 500 };

export function nodeService(deps: ServiceDependencies): NodeService {
  const { jobs } = deps;
  deps.cluster?.answerDiskWork({
    useNew: (request, call) => useNewDisks(deps, request, call),
    giveUpGone: (ids, call) => giveUpOwnDisks(deps, ids, call),
  });
  const follow = (kind: JobKind, change: NodeChange, options?: CallOptions) =>
    jobs.follow(
      jobs.start({ kind, ofNode: change.node, scope: scopeOf(deps, change), unit: 'blocks' }, (job) =>
        runChange(deps, job, () => changeNode(deps, change, job)),
      ),
      options,
    );
  return {
    drainNode: ({ node, undo = false, force }, options) =>
      follow(undo ? 'rebalance' : 'drain', { change: 'drain', node, undo, force }, options),
    replaceNode: ({ node, by, force }, options) => follow('replace', { change: 'replace', node, by, force }, options),
    forgetNode: ({ node }, options) => follow('forget', { change: 'forget', node }, options),
    estimateNodeChange: (change, options = {}) => estimate(deps, change, options),
    setMaintenance: (input, options = {}) => changeMaintenance(deps, input, options),
    checkStop: (_, options = {}) => checkStop(deps, options),
    listBackends: async () => listBackends(deps),
    formatLevel: async ({ enable = false }, options = {}) => {
      const { kv } = deps.storage.repair;
      if (enable) await raiseFormatLevel(kv, supportedFormatLevel, options);
      return { enabled: await readFormatLevel(kv, options), available: await readAvailableLevel(kv, options) };
    },
  };
}

/** A running replacement creates no volume on a disk that is swapped later, so that disk needs a new job. */
function scopeOf({ storage: { registry } }: ServiceDependencies, { node, by }: NodeChange): string | undefined {
  if (by !== node) return undefined;
  const ids = (disksByNode(registry).get(node) ?? []).map(({ entry }) => entry.id);
  return ids.filter((id) => !registry.isAvailable(id)).join();
}

async function changeNode(deps: ServiceDependencies, change: NodeChange, job: JobControl): Promise<void> {
  const { storage } = deps;
  const { disks, classes, copies, record, holdings, check } = await checkNodeChange(deps, change, job);
  const ids = disks.map(({ entry }) => entry.id);
  if (change.by === change.node) await createVolumes(deps, change, ids, job);
  const leaving = record === undefined ? [...new Set([...ids, ...disksLostInRecovery(deps)])] : ids;
  const update = (entry: VolumeEntry): VolumeEntry => {
    const { id, state } = entry;
    if (change.undo === true)
      return state === 'draining' ? { ...entry, state: 'active', reason: undefined, cause: undefined } : entry;
    if (state === 'lost' || state === 'retired') return entry;
    // An offline disk is taken back if it returns before it has been removed, because it may have the only copies.
    if (!storage.registry.isAvailable(id)) return asLost(entry);
    const cause = change.change === 'replace' ? 'replaced' : undefined;
    return state === 'active' ? { ...entry, state: 'draining', reason: operatorReason, cause } : entry;
  };
  await changeManyVolumes(
    storage.repair.kv,
    (volumes, layouts) => {
      refuseLastCopies(storage, { node: change.node, ids: leaving, classes }, atCommit(holdings, volumes, layouts));
      const changing = volumes.filter((entry) => leaving.includes(entry.id) && update(entry) !== entry);
      // Another node may have been drained since the first check.
      const staying = volumes.flatMap(({ id, state }) => (state === 'active' && !leaving.includes(id) ? id : []));
      if (changing.some(({ state }) => state === 'active')) {
        refuseTooFew(storage, change, { copies, ids: staying });
        refuseTooFewForCodes(storage, { ...change, ids, classes }, { volumes, layouts });
      }
      return changing.map(update);
    },
    { signal: job.signal, check },
  );
  const voters = change.undo === true || change.by === change.node ? undefined : deps.voters;
  await voters?.markLeaving(change.node, job);
  const isRestoring = change.change === 'replace' && ids.some((id) => !storage.registry.isAvailable(id));
  await (change.undo === true
    ? waitForAllMoves(deps, job)
    : (isRestoring ? waitUntilRestored : waitUntilEmpty)(deps, ids, job));
  if (record?.isLive === true) await voters?.waitUntilLeft(change.node, job);
  if (change.undo !== true && disks.some(({ entry }) => entry.state === 'active'))
    throw new CopysetError(
      'conflict',
      `Node ${change.node} is in use again, because it returned or a drain was undone.`,
    );
  if (change.change === 'drain') return;
  const remedy = 'start the node again with its disks';
  if (ids.length > 0) await refuseOnlyCopies(storage, { volumes: disks, subject: `node ${change.node}`, remedy }, job);
  for (const disk of disks) await deps.remove(disk, job);
  if (record?.isLive !== true) await endAdmission(storage.repair.kv, change.node, job);
  if (record?.isLive === false) await removeNode(storage.repair.kv, record, job);
  await deps.cluster?.refresh(job);
}

/**
 * The disks of the nodes that a recovery of the catalog has left out. They are given up together, because the repair of
 * one such node would wait for the others, which cannot return without an invitation.
 */
function disksLostInRecovery(deps: ServiceDependencies): VolumeId[] {
  return (deps.admittedNodes?.() ?? [])
    .map(({ name }) => findNode(deps, name))
    .flatMap(({ record, disks }) => (record === undefined ? disks.map(({ entry }) => entry.id) : []))
    .filter((id) => !deps.storage.registry.isAvailable(id));
}

/** Lets the node create volumes on its new disks. Rejects if it has no disks that are up afterwards. */
async function createVolumes(
  deps: ServiceDependencies,
  { node, force = false }: NodeChange,
  former: readonly VolumeId[],
  job: JobControl,
) {
  const cluster = clusterOf(deps);
  const findings = await cluster.disksOf(node).useNew({ former, force }, job);
  for (const finding of findings) job.find(finding);
  await cluster.refresh(job);
  await deps.volumeMonitor.round(job.signal);
  if (hasDisksUp(deps, node)) return;
  throw new CopysetError(
    'precondition_failed',
    `Node ${node} has no new disks at the paths of its former ones. Mount them there, or add them on that node with ` +
      '`copyset volume add PATH`. Then run this command again.',
  );
}

/**
 * Creates volumes on the new, empty disks of this node, in place of the volumes that were at the same paths. Returns
 * what the operator should know about each path. Without `force`, it rejects and changes nothing if a disk seems not to
 * be mounted. It is safe to repeat.
 */
async function useNewDisks(
  deps: ServiceDependencies,
  { former, force }: NewDisks,
  call: CallOptions,
): Promise<Finding[]> {
  const { storage, directory } = deps;
  const node = deps.cluster?.name ?? '';
  const own = () => disksByNode(storage.registry).get(node) ?? [];
  const isInUse = (path: string) =>
    own().some(({ entry }) => entry.path === path && storage.registry.isAvailable(entry.id));
  const missing = own().filter(({ entry }) => former.includes(entry.id));
  const losses: string[] = [];
  for (const { path } of missing.map(({ entry }) => entry)) {
    if (force || isInUse(path) || !(await isDiskUnmounted({ storage, directory, node }, path))) continue;
    losses.push(
      `${path} on node ${node} is on the system disk, so its own disk is probably not mounted. Unless you mount the ` +
        'old or the new disk there, its volume would be given up, and a new one created on the system disk.',
    );
  }
  if (losses.length > 0) throw errorOf({ losses, advice: 'To accept this, add --force.' });
  const findings: Finding[] = [];
  for (const old of missing) {
    const { path } = old.entry;
    const problem = isInUse(path) ? undefined : await replaceDisk(deps, old, force, call);
    if (problem !== undefined) findings.push({ where: path, problem });
  }
  return findings;
}

async function replaceDisk(
  deps: ServiceDependencies,
  old: RegisteredVolume,
  force: boolean,
  call: CallOptions,
): Promise<string | undefined> {
  const { id, path, state } = old.entry;
  const added = await deps.adopt({ path, replaces: id, force }, call).catch((error: unknown) => {
    throwIfBug(error);
    return toCopysetError(error).message;
  });
  if (typeof added === 'string') return `gets no new volume. ${added}`;
  const replaced = state === 'lost' || state === 'retired' ? old.entry : asLost(old.entry);
  await register(deps, { ...added, replaced: { ...replaced, replacedBy: added.entry.id } }, call);
  const other = await sharesDiskWith(path, { others: [], clock: deps.storage.repair.clock });
  return other && 'is on the root file system. If its disk is not mounted, move it with `copyset volume replace`.';
}

async function estimate(deps: ServiceDependencies, change: NodeChange, options: CallOptions): Promise<MoveEstimate> {
  const { disks, incoming } = await checkNodeChange(deps, change, options);
  const bytesPerSecond = deps.repairRate ?? assumedPerSecond.bytes;
  const sizes = [...incoming.values()];
  const seconds = sizes.map(({ bytes, blocks }) => Math.max(bytes / bytesPerSecond, blocks / assumedPerSecond.blocks));
  return {
    volumes: disks.length,
    bytes: Math.round(sizes.reduce((sum, { bytes }) => sum + bytes, 0)),
    blocks: Math.round(sizes.reduce((sum, { blocks }) => sum + blocks, 0)),
    receivers: sizes.length,
    durationMs: Math.round(1000 * Math.max(0, ...seconds)),
    bytesPerSecond,
  };
}
