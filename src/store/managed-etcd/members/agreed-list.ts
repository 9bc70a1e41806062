/**
 * etcd keeps its list of members without a checksum, and leaves it out when it compares records. With one flipped bit,
 * a healthy member would seem to have moved or to be removed. So a list counts only once most voters have given it.
 */
import { isDeepStrictEqual } from 'node:util';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { EtcdMember } from '../../kv/etcd/control.ts';
import type { MemberDependencies } from './dependencies.ts';

type Dependencies = Pick<MemberDependencies, 'etcd' | 'cluster' | 'listMembers'>;
type List = readonly EtcdMember[];

export class AgreedList {
  #agreed: List = [];

  /** Asks further voters only if the list has changed. Rejects with `kv.unreachable` if too few of them agree now. */
  async read(deps: Dependencies, call: CallOptions): Promise<List> {
    const first = await deps.listMembers(call);
    if (isDeepStrictEqual(first, this.#agreed)) return first;
    const answers = new Map<string, List>();
    const asked = new Set<string>();
    // A damaged list may hide a voter, so each answer can name more.
    const askVoters = (list: List): Promise<List> =>
      Promise.any(
        votersIn(list)
          .filter((address) => !asked.has(address))
          .map(ask),
      );
    const ask = async (address: string): Promise<List> => {
      asked.add(address);
      const list = await deps.etcd.members(address, deps.cluster, call);
      answers.set(address, list);
      const agreeing = votersIn(list).filter((voter) => isDeepStrictEqual(answers.get(voter), list));
      return 2 * agreeing.length > votersIn(list).length ? list : askVoters(list);
    };
    this.#agreed = await askVoters(first).catch((cause: unknown) => {
      throw new CopysetError('kv.unreachable', 'no majority of etcd has given the same list of members', { cause });
    });
    return this.#agreed;
  }
}

function votersIn(list: List): string[] {
  return list.flatMap(({ isLearner, clientAddress }) => (isLearner ? [] : clientAddress));
}
