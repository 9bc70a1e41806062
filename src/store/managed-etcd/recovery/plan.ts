/** The decisions of a recovery: whether it may begin, and which source it uses. This file has no I/O. */

import { CopysetError } from '../../../base/errors.ts';
import { movedNodesAdvice, type SlowDisk, slowDiskHint } from '../../../contracts/admin/managed-members.ts';
import { describeSystemDisk, type SystemDiskStatus } from '../../../contracts/admin/system-disk.ts';
import { isReplaced, lineageOf, type Standing } from './standing.ts';

/** A state of the catalog: that of a node's member of etcd, or a copy in a volume that the node can read. */
export type Source = {
  readonly node: string;
  readonly cluster: string;
  readonly revision: number;
  /** The volume, and the time at which the copy was made. Absent for a member. */
  readonly copy?: { readonly path: string; readonly atMs: number } | undefined;
};

/** A node's answer before anything is changed. */
export type Survey = Standing & {
  readonly name: string;
  /** Whether the node has just read the catalog. */
  readonly hasQuorum: boolean;
  /** The node's system disk, if it is too full for a member or read-only. */
  readonly fullDisk?: SystemDiskStatus | undefined;
  /** Set if the catalog answers, but has damage that no majority of its members resolves. */
  readonly damage?: string | undefined;
  readonly slowDisks?: readonly SlowDisk[];
  /** The number of voters when the node last saw its cluster. */
  readonly voterCount: number;
  /** Absent unless the node has the directory of a voter. One that has `moved` waits for `node reconnect`. */
  readonly voter?: 'running' | 'moved' | 'stopped' | undefined;
  /** The cluster of the node that has fenced this one. */
  readonly successor?: string | undefined;
  /** The database to which the catalog was moved, if the node has seen that. */
  readonly movedTo?: string | undefined;
  readonly copies: readonly Source[];
};

export type RecoveryPlan = {
  /** Higher than the number of every earlier attempt that reached one of these nodes. */
  readonly attempt: number;
  /** All known clusters, oldest first. The new cluster replaces them. */
  readonly clusters: readonly string[];
  /** The nodes with a voter of the newest cluster that has left any source. */
  readonly voters: readonly string[];
  /** The best one comes first. */
  readonly copies: readonly Source[];
};

/** Throws `precondition_failed` if a recovery is needless or impossible. */
export function planRecovery(surveys: readonly Survey[], { force }: { readonly force: boolean }): RecoveryPlan {
  if (!force) refuseMoved(surveys);
  const isDamaged = surveys.some(({ damage }) => damage !== undefined);
  const serving = isDamaged ? undefined : surveys.find(({ hasQuorum }) => hasQuorum);
  if (serving !== undefined)
    throw refusal(`The catalog needs no recovery: node ${serving.name} can read it`, 'run `copyset status` there');
  if (!force && !isDamaged) refuseRunningMajority(surveys);
  if (!force && !isDamaged) refuseMovedMajority(surveys);
  const clusters = orderClusters(surveys);
  const copies = rankSources(
    surveys.flatMap((survey) => survey.copies),
    clusters,
  );
  const voters = surveys.filter(({ voter }) => voter !== undefined);
  if (voters.length + copies.length === 0) {
    const hint = 'start more nodes, mount their disks, or restore a backup';
    throw refusal('No node that answers has a member of etcd or a copy of the catalog', hint);
  }
  const newest = clusters.findLast((id) => [...voters, ...copies].some(({ cluster }) => cluster === id));
  return {
    attempt: 1 + Math.max(...surveys.map(({ attempt = 0 }) => attempt)),
    clusters,
    voters: voters.filter(({ cluster }) => cluster === newest).map(({ name }) => name),
    copies,
  };
}

/** etcd loses its quorum in every move, because the nodes restart without their members. */
function refuseMoved(surveys: readonly Survey[]): void {
  const [movedTo] = surveys.flatMap((survey) => survey.movedTo ?? []);
  if (movedTo === undefined) return;
  const hint =
    'set the option catalog to that database, and restart the nodes. If it is lost for good, ' +
    `run \`${forceCommand}\``;
  throw refusal(
    `The catalog was moved to ${movedTo}, and a recovery would lose all changes since then`,
    hint,
    forceCommand,
  );
}

/** Throws `precondition_failed` if any nodes refuse the site key. They could never hear of the recovery. */
export function refuseOtherKeys(refusing: readonly string[]): void {
  if (refusing.length === 0) return;
  const hint =
    'finish `copyset node rekey` or the steps after `copyset catalog migrate` on all nodes. If those nodes are ' +
    `stolen, run \`${forceCommand}\`; they then go on as a second site`;
  throw refusal(`These nodes are running, but refuse this node's site key: ${refusing.join(', ')}`, hint, forceCommand);
}

/** Such voters elect a leader by themselves, and lose nothing. */
function refuseRunningMajority(surveys: readonly Survey[]): void {
  const running = surveys.filter((survey) => survey.voter === 'running' && !isReplaced(survey));
  if (!running.some(({ voterCount }) => 2 * running.length > voterCount)) return;
  const full = running.find(({ fullDisk }) => fullDisk !== undefined);
  if (full?.fullDisk !== undefined) {
    const { problem, remedy } = describeSystemDisk(full.fullDisk, full.name);
    throw refusal(`${problem}. ${remedy}`, 'repair that disk; the catalog then returns by itself');
  }
  const names = running.map(({ name }) => name).join(', ');
  const [slowDisk] = running.flatMap(({ slowDisks = [] }) => slowDisks);
  if (slowDisk !== undefined)
    throw refusal(`Most members of etcd are running (on ${names}), but a disk is slow`, slowDiskHint([slowDisk]));
  const hint =
    `wait a minute, and check that no firewall blocks their ports. ${movedNodesAdvice()}. ` +
    `If the catalog stays away, run \`${forceCommand}\``;
  throw refusal(
    `Most members of etcd are running (on ${names}), so the catalog should return by itself`,
    hint,
    forceCommand,
  );
}

/** Waiting does not help such voters, but `node reconnect` does, and loses nothing. */
function refuseMovedMajority(surveys: readonly Survey[]): void {
  const intact = surveys.filter((survey) => (survey.voter ?? 'stopped') !== 'stopped' && !isReplaced(survey));
  if (!intact.some(({ voterCount }) => 2 * intact.length > voterCount)) return;
  const names = intact.flatMap(({ name, voter }) => (voter === 'moved' ? name : [])).join(', ');
  const hint =
    'make sure that these nodes no longer run at their old addresses. Then run ' +
    '`copyset node reconnect NEW_ADDRESSES` on each, and restart it';
  throw refusal(`The members of etcd on these nodes do not start, because they have new addresses: ${names}`, hint);
}

function orderClusters(surveys: readonly Survey[]): string[] {
  const [newest, ...others] = surveys.toSorted((left, right) => lineageOf(right).length - lineageOf(left).length);
  if (newest === undefined) return [];
  const lineage = lineageOf(newest);
  const rival = others.find(({ cluster }) => !lineage.includes(cluster));
  if (rival !== undefined) {
    const hint = 'stop the nodes whose catalog you give up, and run this command again';
    throw refusal(`Nodes ${newest.name} and ${rival.name} have catalogs from separate recoveries`, hint);
  }
  return [...new Set([...lineage, ...surveys.flatMap(({ successor }) => successor ?? [])])];
}

/** Sorts the best source first. Revisions begin anew in each cluster, and dates may be wrong. */
export function rankSources(sources: readonly Source[], clusters: readonly string[]): Source[] {
  return sources.toSorted(
    (left, right) =>
      clusters.indexOf(right.cluster) - clusters.indexOf(left.cluster) ||
      right.revision - left.revision ||
      Number(left.copy !== undefined) - Number(right.copy !== undefined),
  );
}

/** Throws `precondition_failed` unless the operator has named exactly the nodes that do not answer. */
export function checkLost(silent: readonly string[], lost: readonly string[]): void {
  const wrong = lost.find((name) => !silent.includes(name));
  if (wrong !== undefined) throw refusal(`${wrong} answers, or is not a node of this site`, 'leave it out of --lost');
  const unnamed = silent.filter((name) => !lost.includes(name));
  if (unnamed.length === 0) return;
  const hint = `start them, or make sure that they are switched off and add --lost ${silent.join()}`;
  throw refusal(`These nodes do not answer, but may still be serving: ${unnamed.join(', ')}`, hint);
}

const forceCommand = 'copyset catalog replace-etcd --force';

/** `command` is the command line that the hint quotes. The code that prints the hint may add flags to it. */
function refusal(problem: string, hint: string, command?: string): CopysetError {
  return new CopysetError('precondition_failed', problem, { details: { hint, ...(command && { command }) } });
}
