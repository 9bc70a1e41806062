/**
 * Keeps the members of a replaced cluster from serving as a second site, which they could do if they return together.
 *
 * 1. Before a node starts its member, it exchanges its standing with all other nodes, also where they once were.
 * 2. It repeats that every few seconds with the nodes that seem down. Either side of an exchange can learn from it.
 * 3. A node that hears that its cluster was replaced records that, and stops its store and its member.
 * 4. A node that has stopped for a recovery follows into the cluster of that recovery when it hears of it.
 * 5. A sole voter that lacks changes of members which another node has seen runs from an old copy, and stops too.
 * 6. So does a node that hears that it has moved to another machine.
 * 7. Any other voter that runs from an old copy loses its vote; see member-ages.ts.
 *
 * No member's folder is deleted, because it may have later writes. An old majority that reaches no informed node
 * keeps serving. So does a site that has forgotten the recovered node; second-holder.ts reports that.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { BackgroundJob, Round } from '../../../base/jobs/runner.ts';
import { shuffled, systemRandom } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import { readMemberChanges } from '../../catalog/member-changes.ts';
import { readSiteState } from '../../catalog/nodes.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { SiteFile } from '../../startup/site/site-file.ts';
import type { ManagedNode } from '../managed-node.ts';
import { agingOf, compareAges } from './member-ages.ts';
import { haltIfLeftBehind } from './second-holder.ts';
import { isReplaced, reactTo, type Standing, standingOf } from './standing.ts';

type News = Standing &
  Pick<SiteFile, 'voters' | 'changeCount' | 'member'> & {
    /** The ids of the sender, and of the node on which its cluster was recovered. */
    readonly origins?: readonly string[];
    /** The nodes that have ever moved, as far as the sender knows. */
    readonly moved?: readonly SiteNode[];
  };

type Place = Pick<SiteNode, 'address'>;

const exchangeCall = jsonOperation<News, News>('site.standing');

const pauseMs = 2_000;
const catalogTimeoutMs = 2_000;
const exchangeTimeoutMs = 10_000;
const nodesAtOnce = 32;

const fenced =
  'The catalog of this site was recovered without this node, so it serves nothing. If it has accepted writes since ' +
  'then, first rescue them as docs/operating/second-site.md describes. To add it again, stop it, run ' +
  '`copyset node invite` on a node that serves, and then `copyset node join INVITATION --force` here. If no node ' +
  'serves, run `copyset catalog recover`.';

const oldCopy = (directory: string) =>
  'This node was started from an old copy of its data directory, so it serves nothing. To add it again, stop it, run ' +
  '`copyset node invite` on a node that serves, and then ' +
  `${cmd`copyset node join INVITATION --force --dir ${directory}`} here. That gives up any writes that ` +
  'the copy has accepted.';

/** Resolves after step 1, so call it before the member starts. Waking the job repeats step 2 at once. */
export async function startFencing(node: ManagedNode): Promise<BackgroundJob> {
  node.handle(
    exchangeCall.handle(async (news) => {
      await hear(node, news);
      return newsOf(node);
    }),
  );
  await exchange(node, [...othersOf(node), ...leftBehind(node)], {});
  const growOlder = agingOf(node);
  const round: Round = async ({ signal }) => {
    const live = await findLive(node, { signal });
    const hasAged = live.length > 0 && (await growOlder());
    const absent = othersOf(node).filter(({ name }) => !live.includes(name));
    const witnesses = hasAged ? othersOf(node).filter(({ client }) => node.file.voters.includes(client)) : [];
    await exchange(node, [...new Set([...witnesses, ...shuffled(systemRandom, absent)])].slice(0, nodesAtOnce), {
      signal,
    });
  };
  return node.stack.use(
    node.runner.every('fencing', { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true }, round),
  );
}

function othersOf({ file, self }: ManagedNode): SiteNode[] {
  return file.record.nodes.filter(({ id }) => id !== self.id);
}

/** A machine that a voter has left may be waiting for a quorum, and would vote as soon as this node's member starts. */
function leftBehind(node: ManagedNode): Place[] {
  const { member, record } = node.file;
  if (member === undefined) return [];
  return (record.formerNodes ?? []).filter(({ id }) => othersOf(node).some((other) => other.id === id));
}

function newsOf({ file }: ManagedNode): News {
  const { self, record, replaced, voters, changeCount, member } = file;
  const origins = [self.id, (replaced === undefined && record.recoveredOn) || self.id];
  const moved = record.nodes.filter(({ moves }) => moves);
  return { ...standingOf(file), voters, changeCount, member, origins, moved };
}

function isFromForgotten({ record: { nodes, formerNodes = [] } }: SiteFile, { origins = [] }: News): boolean {
  return formerNodes.some(({ id }) => origins.includes(id) && !nodes.some((node) => node.id === id));
}

/** Returns the names of the nodes that are up. Without the catalog, all nodes seem down. */
async function findLive(node: ManagedNode, call: CallOptions): Promise<string[]> {
  if (node.file.halted !== undefined) return [];
  using limit = deadline(systemClock, catalogTimeoutMs, 'reading the list of nodes', call);
  const read = async () => (await readSiteState(await node.catalog(limit), limit)).nodes;
  const known = (await read().catch(throwIfBug)) ?? [];
  return known.flatMap(({ name, isLive }) => (isLive ? name : []));
}

async function exchange(node: ManagedNode, others: readonly Place[], call: CallOptions): Promise<void> {
  await mapBounded(others, nodesAtOnce, async ({ address }) => {
    using limit = deadline(systemClock, exchangeTimeoutMs, `asking the node at ${address}`, call);
    const news = await node.ask(address, exchangeCall, newsOf(node), limit).catch(throwIfBug);
    if (news !== undefined) await hear(node, news);
  });
}

/** Each change of the file repeats the decision, because other news may have arrived while it was queued. */
async function hear(node: ManagedNode, news: News): Promise<void> {
  const reaction = reactTo(standingOf(node.file), news, node.self.id);
  if (reaction !== 'follow' && isFromForgotten(node.file, news)) return;
  if (news.cluster === node.file.cluster) {
    await haltIfLeftBehind(node, news.moved ?? []);
    await compareAges(node, news.member);
  }
  if (reaction === 'continue') return await haltIfOldCopy(node, news);
  const isStillDue = (file: SiteFile) => reactTo(standingOf(file), news, file.self.id) === reaction;
  const keptFolder = node.file.member?.folder;
  if (reaction === 'follow') {
    await node.member.stop();
    await node.update((file) => (isStillDue(file) ? inNewCluster(file, news) : file));
    node.log.warn('This node has followed into the recovered catalog.', { cluster: news.cluster, keptFolder });
    return;
  }
  node.log.error('The catalog was recovered without this node. It stops serving.', { keptFolder });
  const replaced = { clusters: news.replaced, successor: isReplaced(news) ? undefined : news.cluster };
  try {
    await node.update((file) => (isStillDue(file) ? { ...file, replaced, halted: fenced } : file));
  } finally {
    // A node whose disk is full cannot record the news, but must still take its vote from the old cluster.
    node.restartStore(fenced);
    await node.member.stop();
  }
}

/** Step 5. The copy's member may not run long enough to be asked, because the real leader's first message ends it. */
async function haltIfOldCopy(node: ManagedNode, { cluster, changeCount = 0 }: News): Promise<void> {
  const isSoleVoter = ({ file } = node) =>
    file.cluster === cluster && file.halted === undefined && file.voters.join() === file.self.client;
  if (!isSoleVoter() || changeCount <= (node.file.changeCount ?? 0)) return;
  const isOld = node.member.hasLostLog || (await hasFewerChanges(node, changeCount));
  if (!isOld || !isSoleVoter()) return;
  node.log.error('This node was started from an old copy of its data directory. It stops serving.');
  await node.halt(oldCopy(node.directory));
}

/** The read is linearizable, so the real cluster never has a lower count than any node has seen. */
async function hasFewerChanges(node: ManagedNode, seenCount: number): Promise<boolean> {
  if (node.member.state !== 'running') return false;
  using limit = deadline(systemClock, catalogTimeoutMs, 'reading the changes of members');
  const read = async () => (await readMemberChanges(await node.catalog(limit), limit)).changes.count;
  const count = await read().catch(throwIfBug);
  return count !== undefined && count < seenCount;
}

/** Returns the file of a node that has no member in the new cluster, and may serve again. */
export function inNewCluster(file: SiteFile, { cluster, voters, replaced, participants }: News): SiteFile {
  const record = { ...file.record, replacedClusters: replaced, participants };
  return {
    ...file,
    cluster,
    voters,
    record,
    changeCount: undefined,
    member: undefined,
    replaced: undefined,
    halted: undefined,
  };
}
