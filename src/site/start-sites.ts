/** Starts everything that connects this site to others. It stays idle until the site is in a group. */
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError } from '../base/errors.ts';
import type { ObjectContext } from '../object/context.ts';
import type { Forward } from '../object/forwarded-request.ts';
import { answerForwarded, forwardToHomes } from './forward.ts';
import { Group } from './group/group.ts';
import type { GroupParts } from './group/parts.ts';
import type { Peers } from './peers.ts';
import type { Replication, ReplicationOptions } from './replication.ts';
import { startReplication } from './start-replication.ts';

export type SitesOptions = Omit<GroupParts, 'kv' | 'random'> &
  Pick<ReplicationOptions, 'isSpaceNeeded' | 'limits' | 'arbiter'> & { readonly context: ObjectContext };

export type Sites = {
  readonly group: Group;
  readonly peers: Peers;
  readonly replication: Replication;
  /** Sends an S3 request to the home of a bucket. */
  readonly forward: Forward;
  /** Passes the requests that replicas forward to this S3 API. Until then they are refused. */
  serveForwarded(s3: Forward): void;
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
  let s3: Forward = () => Promise.reject(new CopysetError('not_serving', 'The site is starting'));
  const serveForwarded = (api: Forward) => {
    s3 = api;
  };
  await group.start([...replication.methods, answerForwarded((...request) => s3(...request), clock)], call);
  const forward = forwardToHomes({
    ...options,
    peers,
    catchUp: (bucket, each) => replication.catchUp(bucket, each),
    flush: (bucket, each) => replication.flush(bucket, each),
  });
  const running = starting.move();
  return { group, peers, replication, forward, serveForwarded, stop: () => running.disposeAsync() };
}
