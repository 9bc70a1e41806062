/** The running components of this feature, as the server, the admin operations and the status use them. */

import type { Forward } from '../../../api/s3/forwarded-request.ts';
import type { FailoverService } from '../../../contracts/admin/failover-service.ts';
import type { Host } from '../../../store/admin/feature.ts';
import type { Arbiter } from '../../../store/startup/catalog/arbiter.ts';
import type { Attachments } from '../group/attachments/attachments.ts';
import type { Group } from '../group/group.ts';
import type { Peers } from '../peers.ts';
import type { Replication } from '../replication.ts';

export type Sites = {
  readonly group: Group;
  readonly peers: Peers;
  readonly replication: Replication;
  /** The targets and edges of all sites of the group. */
  readonly attachments: Attachments;
  readonly failover: FailoverService;
  /** Sends an S3 request to the home of a bucket. */
  readonly forward: Forward;
  /** Passes the requests that replicas forward to this S3 API. Until then they are refused. */
  serveForwarded(s3: Forward): void;
  stop(): Promise<void>;
};

export type AdminDependencies = Pick<Host, 'storage' | 'jobs'> & {
  readonly sites: Sites;
  readonly arbiter: Arbiter | undefined;
};
