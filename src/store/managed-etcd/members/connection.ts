/** Connects the jobs of this folder to the etcd of a real node. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { EtcdControl, type EtcdMember } from '../../kv/etcd/control.ts';
import { etcdTimeoutMs } from '../../kv/members.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import { refuseOldCopy } from '../../startup/site/site-catalog.ts';
import type { ManagedNode } from '../managed-node.ts';
import { answerOf, type MemberDependencies, type MemberReport } from './dependencies.ts';

export const memberReportCall = jsonOperation<undefined, MemberReport>('site.member');

/** Returns a function that gives the parts for the node's current cluster. `stack` closes the connections. */
export function connectMembers(stack: AsyncDisposableStack, node: ManagedNode): () => Omit<MemberDependencies, 'kv'> {
  const etcd = new EtcdControl({
    tls: node.tls,
    clock: systemClock,
    callTimeoutMs: etcdTimeoutMs,
    checkSoleVoter: (endpoint) => refuseOldCopy(endpoint, node.file.changeCount),
  });
  stack.defer(() => etcd.close());
  let lastAnswered = '';
  const list = async (cluster: string, call: CallOptions): Promise<EtcdMember[]> => {
    const voters = node.usableVoters;
    const listed = voters.includes(lastAnswered)
      ? await answerOf(etcd.members(lastAnswered, cluster, call))
      : undefined;
    if (listed !== undefined) return listed;
    const ask = async (address: string) => ({ address, members: await etcd.members(address, cluster, call) });
    const first = await Promise.any(voters.map(ask)).catch((cause: unknown) => {
      throw new CopysetError('kv.unreachable', 'no member of etcd has a quorum', { cause });
    });
    lastAnswered = first.address;
    return first.members;
  };
  const findDamaged = async (call: CallOptions) => {
    node.damagedMembers = await (await node.catalog(call)).damagedMembers(call);
    return node.damagedMembers;
  };
  return () => {
    const { cluster } = node.file;
    return {
      etcd,
      cluster,
      listMembers: (call) => list(cluster, call),
      findDamaged,
      clock: systemClock,
      log: node.log,
    };
  };
}
