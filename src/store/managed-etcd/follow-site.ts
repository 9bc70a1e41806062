/**
 * Keeps site.json up to date, so that a node finds its catalog at the next start. Each round copies the site record and
 * the list of voters. If no known voter answers, the other nodes are asked, because the voters may all have changed
 * or moved while this node was off.
 */
import { isDeepStrictEqual } from 'node:util';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { Round } from '../../base/jobs/runner.ts';
import { shuffled, systemRandom } from '../../base/random.ts';
import { readMemberChanges } from '../catalog/member-changes.ts';
import { changeSiteRecord, readSiteRecord, type SiteRecord } from '../catalog/records/site.ts';
import type { Kv } from '../kv/kv.ts';
import type { ManagedNode } from './managed-node.ts';
import { withAnswer, withMoveCounted } from './moving/moved-node.ts';
import { forgetNewAddresses, readNewAddresses } from './moving/new-addresses.ts';
import { mayMissLateMember } from './moving/relay.ts';
import { haltIfLeftBehind, haltIfSecondMachine } from './recovery/second-holder.ts';
import { votersCall } from './site-calls.ts';

const pauseMs = 1_000;
const repairPauseMs = 10_000;
const nodesPerSearch = 12;

/** Call this first, so that a node which has moved can hear of a recovery before it starts its member. */
export async function findMovedNodes(node: ManagedNode): Promise<void> {
  node.handle(
    votersCall.handle((caller) => {
      if (caller !== undefined) node.searchers = [...new Set([caller, ...node.searchers])].slice(0, nodesPerSearch);
      return { self: node.self, cluster: node.file.cluster, voters: node.file.voters };
    }),
  );
  await askNodes(node, await readNewAddresses(node.directory), {});
}

/** `peers` are further addresses to ask at. */
export function followSite(node: ManagedNode, peers: readonly string[] = []): void {
  // Addresses that are given to a node while it serves are meant for its next start.
  let isFirstContact = true;
  const round: Round = async ({ signal }) => {
    if (node.file.halted !== undefined) return;
    try {
      await refreshSiteFile(node, { signal });
      if (isFirstContact) await forgetNewAddresses(node.directory);
      isFirstContact = false;
      node.searchers = [];
      if (!mayMissLateMember(node.file)) await node.member.relayForOthers({ isWanted: false });
    } catch (error) {
      if (!isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
      const known = [...node.file.record.nodes.map(({ address }) => address), ...node.searchers];
      await askNodes(node, [...known, ...peers, ...(await readNewAddresses(node.directory))], { signal });
      if (mayMissLateMember(node.file)) await node.member.relayForOthers({ isWanted: true });
    }
  };
  const rules = { on: 'every-node', withOldCatalog: 'run' } as const;
  node.stack.use(node.runner.every('site follower', { ...rules, pauseMs, isUrgent: true }, round));
  const repair: Round = ({ signal }) => raceAbort(node.repairFile(), signal);
  node.stack.use(node.runner.every('repair of site.json', { ...rules, pauseMs: repairPauseMs }, repair));
}

/** Reads the record and the voters, and publishes this node's addresses. Halts the node if it was forgotten. */
export async function refreshSiteFile(node: ManagedNode, call: CallOptions): Promise<void> {
  const { cluster, self, record: saved } = node.file;
  const kv = await node.catalog(call);
  let record = await readSiteRecord(kv, call);
  if (node.file.cluster !== cluster || node.file.halted !== undefined) return;
  if (!record.nodes.some(({ id }) => id === self.id)) return await haltIfForgotten(node, kv, call);
  if ((await haltIfLeftBehind(node, record.nodes)) || (await haltIfSecondMachine(node, record, call))) return;
  if (node.store !== undefined) await node.update(withMoveCounted);
  const withSelf = (current: SiteRecord) => ({
    ...current,
    nodes: current.nodes.map((each) => {
      const { awaitsStart: _, listedPeers: __, moves: ___, ...started } = each;
      return each.id === self.id ? { ...started, ...node.self } : each;
    }),
  });
  if (!isDeepStrictEqual(withSelf(record), record)) record = await changeSiteRecord(kv, withSelf, call);
  const listed = await kv.voters(call);
  const known = isDeepStrictEqual(listed, node.file.voters) ? node.file.changeCount : undefined;
  const changeCount = known ?? (await readMemberChanges(kv, call)).changes.count;
  await node.update((file) => {
    if (file.cluster !== cluster) return file;
    // An invitation that this node has created during the round may be newer than the one that was read.
    const hasInvited = !isDeepStrictEqual(file.record.invitation, saved.invitation);
    const newest = hasInvited ? { ...record, invitation: file.record.invitation } : record;
    return { ...file, record: newest, changeCount, voters: listed.length > 0 ? listed : file.voters };
  });
}

/** Only an operator can undo a halt, so it must not rest on the word of a member that has lost the latest record. */
async function haltIfForgotten(node: ManagedNode, kv: Kv, call: CallOptions): Promise<void> {
  const { cluster, self } = node.file;
  const { revision } = await kv.status(call);
  if ((await readSiteRecord(kv, call)).nodes.some(({ id }) => id === self.id)) return;
  await kv.confirmReads(revision, call);
  if (node.file.cluster === cluster && node.file.halted === undefined) await node.halt(forgotten(self.name));
}

function forgotten(name: string): string {
  return (
    `Node ${name} was removed from its site. To add this machine again, stop it, run \`copyset node invite\` on a ` +
    'node of the site, and then `copyset node join` here.'
  );
}

/** The next successful round removes the wrong voters that the answers may add. */
async function askNodes(node: ManagedNode, addresses: readonly string[], call: CallOptions): Promise<void> {
  const others = [...new Set(addresses)].filter((address) => address !== node.self.address);
  const ask = async (address: string) => {
    const answer = await node.ask(address, votersCall, node.self.address, call);
    await node.update((file) => withAnswer(file, answer));
  };
  await Promise.allSettled(shuffled(systemRandom, others).slice(0, nodesPerSearch).map(ask));
}
