/** Tells /readyz which components of a running server decide whether it can serve clients. */

import type { Sites } from '../features/sites/admin/dependencies.ts';
import type { Cluster } from '../store/cluster/cluster.ts';
import type { Storage } from '../store/startup/storage.ts';
import type { Monitoring } from './monitoring/monitoring.ts';
import { writeProblem } from './monitoring/serve-observability.ts';
import type { ServerOptions } from './running-server.ts';

type Dependencies = {
  readonly readiness: Monitoring['readiness'];
  readonly cluster: Cluster | undefined;
  readonly managed: ServerOptions['managed'];
  readonly group: Pick<Sites['group'], 'removal'>;
  readonly replication: Pick<Sites['replication'], 'whyUnwritable' | 'whyNotActive'>;
  readonly catalog: { readOnlyReason(): string | undefined };
  readonly storage: Storage;
  readonly s3: { problem(): string | undefined };
};

export function reportReadiness(deps: Dependencies): void {
  const { readiness, cluster, managed, group, catalog, storage, s3 } = deps;
  const ofWrites = () => writeProblem(storage);
  const canWrite = () => ofWrites() === undefined;
  readiness.checkBucket = deps.replication.whyUnwritable;
  readiness.checkActive = deps.replication.whyNotActive;
  readiness.serve(
    () => [
      s3.problem(),
      cluster?.problem?.message,
      cluster?.clockProblem?.message,
      cluster?.isolation(canWrite),
      managed?.isCatchingUp ? "this node's member of etcd has not caught up yet" : undefined,
      group.removal,
    ],
    () => [catalog.readOnlyReason(), ofWrites()],
  );
}
