/** All settings of a bucket. Each one appears only if the user may read it. */

import { Text } from '@mantine/core';
import { Lock, SearchX } from 'lucide-react';
import { useLocation, useParams } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { isRemovedWhole } from '../../../src/contracts/admin/fork-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { useBucket, useBuckets, useDocument } from '../../api/buckets.ts';
import { isDenied } from '../../api/request.ts';
import { isMissing, s3 } from '../../api/s3.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Page } from '../../ui/page.tsx';
import { Breadcrumbs } from '../objects/breadcrumbs.tsx';
import { Cors, Policy } from './access.tsx';
import { CheckpointRules } from './checkpoints.tsx';
import { DeleteFork, ForkOrigin } from './fork.tsx';
import { Lifecycle } from './lifecycle.tsx';
import { Placement, Quota } from './placement.tsx';
import { Encryption, ObjectLock, Versioning } from './protection.tsx';
import { Replication } from './replication.tsx';
import { type BucketProps, Setting } from './setting.tsx';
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

function DeleteBucket({ bucket }: BucketProps) {
  const [, navigate] = useLocation();
  const [inS3, asAdmin] = [useCan('s3:DeleteBucket', { bucket }), useCan('admin:removeBucket', { bucket })];
  if (!inS3 && !asAdmin) return null;
  const url = `s3://${bucket}`;
  const run = async () => {
    await (inS3 ? s3('DELETE', { bucket }) : callAdmin('removeBucket', { bucket }));
    navigate('/objects');
  };
  const edit = (onClose: () => void) => (
    <ActionDialog
      title={`Delete ${bucket}`}
      label="Delete"
      confirmName={bucket}
      command={inS3 ? sh`copyset rb ${url}` : sh`copyset bucket rm ${bucket}`}
      {...{ run, onClose }}
    >
      <Text>
        The bucket must be empty, including its old versions.{' '}
        <code className="inline-code">{sh`copyset rm -r --versions ${url}`}</code> shows what is left.
      </Text>
    </ActionDialog>
  );
  return (
    <Setting title="Delete bucket" description="Removes the bucket with all its settings." label="Delete" edit={edit}>
      <Text>Only an empty bucket can be deleted.</Text>
    </Setting>
  );
}
