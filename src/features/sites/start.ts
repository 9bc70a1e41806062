/** Plugs the sites into a server, with its addresses, its nodes and its root key. */

import type { Feature, Host } from '../../api/admin/feature.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { type Address, managedCatalog } from '../../base/config/value.ts';
import { MiB } from '../../base/units.ts';
import type { ConflictService } from '../../clients/admin/conflict-service.ts';
import type { EdgeService } from '../../clients/admin/edge-service.ts';
import type { GroupService } from '../../clients/admin/group-service.ts';
import type { ReplicationService } from '../../clients/admin/replication-service.ts';
import { isWildcard, ownHost } from '../../store/cluster/node-address.ts';
import { findDoubtful } from '../../store/maintenance/check-contents.ts';
import { Arbiter } from '../../store/startup/catalog/arbiter.ts';
import { ConflictCounter, conflictService } from './admin/conflicts.ts';
import { groupHealth, ownHealth } from './admin/group-health.ts';
import { replicationService } from './admin/replication-service.ts';
import { describeChange } from './audited-calls.ts';
import { type DifferenceMode, DifferenceSender } from './differences/sender.ts';
import type { SiteAddresses } from './group/parts.ts';
import { type Sites, startSites } from './start-sites.ts';

export type SiteSettings = {
  /** The address of the S3 API. */
  readonly listen: Address;
  /** The address that other sites call. By default, a free port on the host of `listen`, which survives restarts. */
  readonly siteListen?: Address | undefined;
  /** The address at which other sites reach this node, if it differs from `siteListen`. */
  readonly siteAddress?: Address | undefined;
  /** The URL of the etcd or PostgreSQL that decides automatic failovers between sites. */
  readonly arbiter?: string | undefined;
  /** These five are explained at `ReplicationLimits` in replication.ts. */
  readonly maxLogChanges?: number | undefined;
  readonly maxLogBytes?: number | undefined;
  readonly keepTombstonesMs?: number | undefined;
  readonly undoWindowMs?: number | undefined;
  readonly massDeletePercent?: number | undefined;
  /** Whether this process sends blocks to sites and edges as differences. The default is `auto`. */
  readonly differences?: DifferenceMode | undefined;
  /** How often each replica is compared with its home. With 0, that happens only on request. */
  readonly siteVerifyPeriodMs?: number | undefined;
};

type SitesHost = Host<SiteSettings> & {
  /** Whether the volumes are so full that garbage collection must free space. */
  readonly isSpaceNeeded: () => boolean;
  readonly isCatalogReadOnly: () => boolean;
  /** Whether this node reaches enough volumes for a write. */
  readonly canWrite: () => boolean;
};

/** The S3 API, the access keys and the targets use `sites` directly. */
type SitesFeature = Feature<ConflictService & ReplicationService & GroupService & EdgeService> & {
  readonly sites: Sites;
};

export async function startSitesFeature(host: SitesHost, call: CallOptions): Promise<SitesFeature> {
  const { stack, storage, jobs } = host;
  const arbiter = connectArbiter(host);
  const sites = await connectSites(host, arbiter, call);
  stack.defer(() => sites.stop());
  const parts = { storage, jobs, sites, arbiter };
  const conflicts = stack.use(new ConflictCounter(storage.context, systemClock));
  return {
    sites,
    service: {
      ...conflictService(parts),
      ...replicationService(parts),
      ...sites.group.service,
      ...sites.edges.service,
    },
    report: (buckets, each) => groupHealth(parts, conflicts, buckets, each),
    ownReport: (each) => ownHealth(parts, each),
  };
}

/** Returns at once, whether or not the arbiter answers. */
function connectArbiter({ stack, options: { arbiter: url }, runner }: SitesHost): Arbiter | undefined {
  if (url === undefined) return undefined;
  return stack.adopt(new Arbiter({ url, clock: systemClock, runner }), (arbiter) => arbiter.close());
}

function isInEtcd({ catalog }: SitesHost['options']): boolean {
  return catalog === managedCatalog || catalog?.startsWith('etcd') === true;
}

function connectSites(host: SitesHost, arbiter: Arbiter | undefined, call: CallOptions): Promise<Sites> {
  const { options, account, dataKey, storage, duties, cluster, log } = host;
  const { keepTombstonesMs, maxLogChanges, maxLogBytes, undoWindowMs, massDeletePercent } = options;
  const limits = {
    ...(isInEtcd(options) && { maxLogChanges: 1_000_000, maxLogBytes: 512 * MiB }),
    ...(maxLogBytes !== undefined && { maxLogBytes }),
    ...(undoWindowMs !== undefined && { undoWindowMs }),
    ...(massDeletePercent !== undefined && { massDeletePercent }),
    ...(maxLogChanges !== undefined && { maxLogChanges }),
    ...(keepTombstonesMs !== undefined && { keepTombstonesMs }),
  };
  return startSites(
    {
      context: storage.context,
      clock: systemClock,
      log,
      auditing: { log: host.audit, describeChange },
      runner: host.runner,
      jobs: host.jobs,
      sentToEdges: host.metrics.counter(
        'copyset_edge_sent_bytes_total',
        'Bytes that this node has sent to the edge: blocks, listings and forwarded answers.',
      ),
      dataKey,
      account,
      limits,
      arbiter,
      differences: new DifferenceSender(options.differences ?? 'auto', systemClock),
      verifyPeriodMs: options.siteVerifyPeriodMs,
      findDoubtful: (blocks, each) => findDoubtful(storage, blocks, each),
      node: cluster?.name,
      nodes: () => cluster?.nodes ?? [],
      isCoordinator: () => duties.isCoordinator(),
      whyUnfit: () => cluster?.clockProblem?.message ?? cluster?.isolation(host.canWrite),
      isSpaceNeeded: host.isSpaceNeeded,
      isCatalogReadOnly: host.isCatalogReadOnly,
      findAddresses: () => findAddresses(options),
    },
    call,
  );
}

/** By default, other sites reach a node on the same network as the clients of its S3 API. */
async function findAddresses(options: SitesHost['options']): Promise<SiteAddresses> {
  const { siteListen, siteAddress, listen: s3, catalog } = options;
  const fallback: Address = siteAddress === undefined ? { ...s3, port: 0 } : { ...siteAddress, host: '0.0.0.0' };
  const listen = siteListen ?? fallback;
  if (siteAddress !== undefined) return { listen, address: siteAddress };
  const { host } = listen;
  const reachable = isWildcard(host) ? await ownHost(catalog ?? '', { s3: s3.host, wildcard: host }) : host;
  return { listen, address: { ...listen, host: reachable } };
}
