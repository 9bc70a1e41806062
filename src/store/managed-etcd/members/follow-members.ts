/** Runs own-member.ts on a node. It outlives the restarts of the store, which a long defragmentation can cause. */
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { Round } from '../../../base/jobs/runner.ts';
import type { ManagedNode } from '../managed-node.ts';
import { connectMembers, memberReportCall } from './connection.ts';
import { tendOwnMember } from './own-member.ts';
import type { MemberParts } from './parts.ts';

const pauseMs = 1_000;

export function followMembers(node: ManagedNode): void {
  const isBroken = () => node.member.state === 'empty' || node.member.state === 'failing';
  const report = async () => ({
    fullDisk: await node.member.fullDisk(),
    id: node.file.member?.id,
    isBroken: isBroken(),
    joinFailure: node.member.joinFailure,
  });
  node.handle(memberReportCall.handle(report));
  const partsNow = connectMembers(node.stack, node);
  const round: Round = async ({ signal }) => {
    try {
      if (node.file.halted === undefined) await tend(node, partsNow(), { signal });
    } catch (error) {
      node.avoidedVoters = [];
      // The store reports a catalog that does not answer.
      if (!isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
    }
  };
  node.stack.use(
    node.runner.every('member of etcd', { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true }, round),
  );
}

async function tend(node: ManagedNode, parts: Omit<MemberParts, 'kv'>, call: CallOptions): Promise<void> {
  const id = node.file.member?.id;
  // A recovery can halt the node or give it another cluster during the round.
  const isCurrent = ({ file } = node) =>
    file.halted === undefined && file.cluster === parts.cluster && file.member?.id === id;
  await tendOwnMember(
    {
      ...parts,
      kv: await node.catalog(call),
      self: node.self,
      id,
      join: async (learner) => (isCurrent() ? node.member.join(learner) : undefined),
      setAside: async () => (isCurrent() ? setAside(node) : undefined),
      avoid: (addresses) => {
        node.avoidedVoters = addresses;
      },
    },
    call,
  );
}

/** Only the folder of the latest removed member is kept, so that members which keep failing cannot fill the disk. */
async function setAside({ member, directory, log }: ManagedNode): Promise<void> {
  const folder = await member.setAside();
  if (folder === undefined) return;
  const path = join(directory, 'etcd/removed');
  await rm(path, { recursive: true, force: true });
  try {
    await rename(folder, path);
    log.info("This node's member of etcd was removed. Its folder is no longer needed.", { path });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}
