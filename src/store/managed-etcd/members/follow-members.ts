/** Runs own-member.ts on a node. It outlives the restarts of the store, which a long defragmentation can cause. */
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { Round } from '../../../base/jobs/runner.ts';
import { removedFolders, writeCredentials } from '../etcd-process.ts';
import type { ManagedNode } from '../managed-node.ts';
import { AgreedList } from './agreed-list.ts';
import { connectMembers, memberReportCall } from './connection.ts';
import type { MemberDependencies, MemberReport } from './dependencies.ts';
import { tendOwnMember } from './own-member.ts';

const pauseMs = 1_000;
const certificatePauseMs = 5_000;

/** The state between rounds. `learner` is the id of the member that had no vote in the latest list with it. */
type Memory = { readonly list: AgreedList; learner?: string | undefined };

export function followMembers(node: ManagedNode): void {
  node.handle(memberReportCall.handle(async () => ({ fullDisk: await node.member.fullDisk(), ...reportOf(node) })));
  const memory = { list: new AgreedList() };
  const currentDeps = connectMembers(node.stack, node);
  const round: Round = async ({ signal }) => {
    try {
      if (node.file.halted === undefined) await tend(node, currentDeps(), memory, { signal });
    } catch (error) {
      node.avoidedVoters = [];
      // The store reports a catalog that does not answer.
      if (!isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
    }
  };
  const rules = { on: 'every-node', withOldCatalog: 'run' } as const;
  node.stack.use(node.runner.every('member of etcd', { ...rules, pauseMs, isUrgent: true }, round));
  // etcd reads its certificate again for every connection.
  const repair: Round = async ({ signal }) => {
    if (node.member.startedAtMs !== undefined) await raceAbort(writeCredentials(node), signal);
  };
  node.stack.use(node.runner.every('certificate of etcd', { ...rules, pauseMs: certificatePauseMs }, repair));
}

function reportOf({ file, member: { state, joinFailure, startedAtMs }, disks }: ManagedNode): MemberReport {
  const isStarting = startedAtMs !== undefined && disks.meter === undefined;
  return {
    id: file.member?.id,
    isBroken: state === 'empty' || state === 'failing' || file.member?.isOldCopy === true,
    joinFailure,
    startingMs: isStarting ? systemClock.monotonicMs() - startedAtMs : undefined,
    syncs: disks.times,
  };
}

async function tend(
  node: ManagedNode,
  deps: Omit<MemberDependencies, 'kv'>,
  memory: Memory,
  call: CallOptions,
): Promise<void> {
  const id = node.file.member?.id;
  // A recovery can halt the node or give it another cluster during the round.
  const isCurrent = ({ file } = node) =>
    file.halted === undefined && file.cluster === deps.cluster && file.member?.id === id;
  const listMembers = async (listing: CallOptions) => {
    const members = await memory.list.read(deps, listing);
    const own = members.find(({ peerAddress }) => peerAddress === node.self.peer);
    if (own !== undefined && (id ?? own.id) === own.id) memory.learner = own.isLearner ? own.id : undefined;
    return members;
  };
  await tendOwnMember(
    {
      ...deps,
      listMembers,
      kv: await node.catalog(call),
      self: node.self,
      id,
      join: async (learner) => (isCurrent() ? node.member.join(learner) : undefined),
      setAside: async () => (isCurrent() ? setAside(node, { hasVoted: memory.learner !== id }) : undefined),
      answerAs: async (peers) => (isCurrent() ? node.member.answerAs(peers) : undefined),
      avoid: (addresses) => {
        node.avoidedVoters = addresses;
      },
    },
    call,
  );
}

/**
 * Keeps the folders of the last two voters, so that members which keep failing cannot fill the disk. The folder of a
 * learner is only a copy, and must not displace that of the damaged voter which it was to succeed.
 */
async function setAside({ member, directory, log }: ManagedNode, { hasVoted }: { hasVoted: boolean }): Promise<void> {
  const folder = await member.setAside();
  if (folder === undefined) return;
  if (!hasVoted || !(await hasFiles(folder))) return await rm(folder, { recursive: true, force: true });
  const [path, earlier] = [join(directory, removedFolders[0]), join(directory, removedFolders[1])];
  if (await hasFiles(path)) {
    await rm(earlier, { recursive: true, force: true });
    await rename(path, earlier);
  }
  await rename(folder, path);
  log.warn("This node's member of etcd was removed. Its folder is kept, and you may delete it.", { path });
}

async function hasFiles(folder: string): Promise<boolean> {
  try {
    return (await readdir(folder)).length > 0;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}
