/** Starts everything that connects this site to others. It stays idle until the site is in a group. */
import type { CallOptions } from '../base/async/abort.ts';
import type { ObjectContext } from '../object/context.ts';
import { Group } from './group/group.ts';
import type { GroupParts } from './group/parts.ts';
import type { Peers } from './peers.ts';
import type { Replication, ReplicationOptions } from './replication.ts';
import { startReplication } from './start-replication.ts';

export type SitesOptions = Omit<GroupParts, 'kv' | 'random'> &
  Pick<ReplicationOptions, 'isSpaceNeeded' | 'limits'> & { readonly context: ObjectContext };

export type Sites = {
  readonly group: Group;
  readonly peers: Peers;
  readonly replication: Replication;
  stop(): Promise<void>;
};

export async function startSites(options: SitesOptions, call: CallOptions): Promise<Sites> {
  const { context, clock } = options;
  await using starting = new AsyncDisposableStack();
  const group = new Group({ ...options, kv: context.kv, random: context.random });
  starting.defer(() => group.stop());
  const { peers } = group;
  const replication = startReplication({
    ...options,
    peers,
    readGroup: (each) => group.view(each),
    wallMs: () => clock.wallMs(),
  });
  starting.defer(() => replication.stop());
  await group.start(replication.methods, call);
  const running = starting.move();
  return { group, peers, replication, stop: () => running.disposeAsync() };
}
