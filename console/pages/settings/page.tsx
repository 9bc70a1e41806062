/** All settings of a bucket. Each one appears only if the user may read it. */

import { Lock, SearchX } from 'lucide-react';
import { useParams } from 'wouter';
import { isRemovedWhole } from '../../../src/contracts/admin/fork-service.ts';
import { useBucket, useBuckets, useDocument } from '../../api/buckets.ts';
import { isDenied } from '../../api/request.ts';
import { isMissing } from '../../api/s3.ts';
import { Empty } from '../../ui/empty.tsx';
import { Page } from '../../ui/page.tsx';
import { Breadcrumbs } from '../objects/breadcrumbs.tsx';
import { Cors, Policy } from './access.tsx';
import { CheckpointRules } from './checkpoints.tsx';
import { DeleteBucket, DeleteFork } from './deletion.tsx';
import { ForkOrigin } from './fork.tsx';
import { Lifecycle } from './lifecycle.tsx';
import { Placement, Quota } from './placement.tsx';
import { Encryption, ObjectLock, Versioning } from './protection.tsx';
import { Replication } from './replication.tsx';
import './settings.css';

export function SettingsPage() {
  const { bucket = '' } = useParams();
  const [buckets, status, versioning] = [useBuckets(bucket, 1), useBucket(bucket), useDocument(bucket, 'versioning')];
  const isAbsent = isMissing(versioning.error) || (buckets.isSuccess && !buckets.isFetching && status === undefined);
  const isFrozen = status?.fork !== undefined && isRemovedWhole(status.fork);
  return (
    <Page key={bucket} title="Bucket settings" above={<Breadcrumbs bucket={bucket} folder="" />}>
      {isAbsent ? (
        <Empty icon={SearchX} title="This bucket does not exist">
          It may have been deleted. Choose another one from the list of buckets.
        </Empty>
      ) : (
        <>
          <div className="card settings">
            {status?.fork && <ForkOrigin fork={status.fork} />}
            {status && <Placement status={status} />}
            {status && <Replication status={status} />}
            {status && <Quota status={status} />}
          </div>
          {/* These settings concern only writes and deletes. */}
          {!isFrozen && (
            <div className="card settings">
              <Versioning bucket={bucket} />
              <Lifecycle bucket={bucket} />
              <CheckpointRules bucket={bucket} />
              <ObjectLock bucket={bucket} />
              <Encryption bucket={bucket} />
            </div>
          )}
          <div className="card settings">
            <Policy bucket={bucket} />
            <Cors bucket={bucket} />
          </div>
          <div className="card settings">
            {isFrozen ? <DeleteFork bucket={bucket} /> : <DeleteBucket bucket={bucket} />}
          </div>
          {isDenied(versioning.error) && (
            <div className="no-settings">
              <Empty icon={Lock} title="You may not see the settings of this bucket">
                An administrator can change that.
              </Empty>
            </div>
          )}
        </>
      )}
    </Page>
  );
}
