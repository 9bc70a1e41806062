/** Starts everything that connects this site to others. It stays idle until the site is in a group. */
import type { CallOptions } from '../base/async/abort.ts';
import type { ObjectContext } from '../object/context.ts';
import { Group } from './group/group.ts';
import type { GroupParts } from './group/parts.ts';
import type { Peers } from './peers.ts';
import type { Replication, ReplicationOptions } from './replication.ts';

export type SitesOptions = Omit<GroupParts, 'kv' | 'random'> &
  Pick<ReplicationOptions, 'isSpaceNeeded' | 'limits'> & { readonly context: ObjectContext };

export type Sites = {
  readonly group: Group;
  readonly peers: Peers;
  readonly replication: Replication | undefined;
  stop(): Promise<void>;
};

export async function startSites(options: SitesOptions, call: CallOptions): Promise<Sites> {
  const { context } = options;
  await using starting = new AsyncDisposableStack();
  const group = new Group({ ...options, kv: context.kv, random: context.random });
  starting.defer(() => group.stop());
  await group.start([], call);
  const running = starting.move();
  return { group, peers: group.peers, replication: undefined, stop: () => running.disposeAsync() };
}
