/** Starts everything that connects this site to others. It stays idle until the site is in a group. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { Counter } from '../../base/observe/metrics/metrics.ts';
import type { FailoverService } from '../../clients/admin/failover-service.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import type { Forward } from '../../store/object/forwarded-request.ts';
import { Attachments } from './attachments/attachments.ts';
import { Edges } from './edges/edges.ts';
import { failoverService } from './failover/service.ts';
import { serveSteps } from './failover/steps.ts';
import { answerForwarded, forwardToHomes } from './forward.ts';
import { Group } from './group/group.ts';
import type { GroupParts } from './group/parts.ts';
import type { Peers } from './peers.ts';
import type { Replication, ReplicationOptions } from './replication.ts';
import { startReplication } from './start-replication.ts';

export type SitesOptions = Omit<GroupParts, 'kv' | 'random'> &
  Pick<
    ReplicationOptions,
    | 'jobs'
    | 'isSpaceNeeded'
    | 'isCatalogReadOnly'
    | 'limits'
    | 'arbiter'
    | 'verifyPeriodMs'
    | 'findDoubtful'
    | 'differences'
  > & {
    readonly context: ObjectContext;
    readonly sentToEdges?: Counter | undefined;
  };

type ForwardedApis = { readonly forSites: Forward; readonly forEdges: Forward };

export type Sites = {
  readonly group: Group;
  readonly peers: Peers;
  readonly replication: Replication;
  readonly edges: Edges;
  /** The targets and edges of all sites of the group. */
  readonly attachments: Attachments;
  readonly failover: FailoverService;
  /** Sends an S3 request to the home of a bucket. */
  readonly forward: Forward;
  /** Passes the requests that replicas and edges forward to these S3 APIs. Until then they are refused. */
  serveForwarded(apis: ForwardedApis): void;
  stop(): Promise<void>;
};

export async function startSites(options: SitesOptions, call: CallOptions): Promise<Sites> {
  const { context, clock } = options;
  await using starting = new AsyncDisposableStack();
  const refuse: Forward = () => Promise.reject(new CopysetError('not_serving', 'The site is starting'));
  let s3: ForwardedApis = { forSites: refuse, forEdges: refuse };
  const edges: Edges = new Edges({
    ...options,
    listen: (each) => group.listen(each),
    readAddresses: (each) => group.readAddresses(each),
    whenCurrent: (each) => attachments.whenCurrent(each),
    s3: (...request) => s3.forEdges(...request),
  });
  const group: Group = new Group({ ...options, kv: context.kv, random: context.random }, edges, {
    lossesWithout: (site, each) => replication.lossesWithout(site, each),
    survey: (each) => replication.survey(each),
    followGroup: (each) => replication.followGroup(each),
  });
  starting.defer(() => group.stop());
  const { peers } = group;
  const attachments: Attachments = new Attachments({ ...options, kv: context.kv, random: context.random, peers });
  starting.defer(() => attachments.stop());
  const replication: Replication = startReplication({
    ...options,
    peers,
    readGroup: (each) => group.view(each),
    wallMs: () => clock.wallMs(),
  });
  starting.defer(() => replication.stop());
  const serveForwarded = (apis: ForwardedApis) => {
    s3 = apis;
  };
  const forwarded = answerForwarded((...request) => s3.forSites(...request), clock);
  const failoverParts = { kv: context.kv, clock, peers, group, replication, attachments };
  const methods = [...replication.methods, ...edges.methods, ...attachments.methods];
  await group.start([...methods, serveSteps(failoverParts), forwarded], call);
  attachments.start();
  // A site that has crashed just after its removal must not serve its buckets before a job notices that.
  await replication.followGroup(call).catch(throwIfBug);
  const forward = forwardToHomes({ peers, awaitForwarded: replication.awaitForwarded, flush: replication.flush });
  const running = starting.move();
  const failover = failoverService(failoverParts);
  return {
    group,
    peers,
    replication,
    edges,
    attachments,
    failover,
    forward,
    serveForwarded,
    stop: () => running.disposeAsync(),
  };
}
