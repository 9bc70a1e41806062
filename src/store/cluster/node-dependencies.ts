/** The components of a running node that the other files of this module work with. */
import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Kv } from '../kv/kv.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { Storage } from '../startup/storage.ts';
import type { Membership } from './membership.ts';
import type { NodeConnections } from './node-connections.ts';

export type NodeDependencies = {
  /** The catalog without the lease's checks. */
  readonly database: Kv;
  readonly membership: Membership;
  readonly connections: NodeConnections;
  readonly storage: Pick<Storage, 'registry' | 'layouts'>;
  readonly directory: StoreDirectory;
  readonly clock: Clock;
  readonly log: Log;
  readonly leaseMs: number;
};
