/** The sites that have a bucket. The page Sites shows the links in detail, and has the failover. */
import { Anchor, Checkbox, Group, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { Link } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';
import type { GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import { callAdmin, useStatus } from '../../api/admin.ts';
import { useUnchangedSetting } from '../../api/buckets.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Badge } from '../../ui/state.tsx';
import { describeLinks, replicationOf, toneOf } from '../sites/links.ts';
import { type Editor, Setting } from './setting.tsx';

export function Replication({ status: { name: bucket, sites = [] } }: { readonly status: BucketStatus }) {
  const store = useStatus().data;
  const group = store?.group;
  const links = store && replicationOf(store).find((each) => each.bucket === bucket)?.links;
  const [home = group?.self, ...replicas] = sites;
  const isDropped = store?.dropped?.some((copy) => copy.bucket === bucket) === true;
  const mayChange =
    useCan('admin:replicateBucket', { bucket }) && group !== undefined && group.sites.length > 1 && home === group.self;
  return (
    <Setting
      title="Replication"
      description="Other sites keep their own copies, so the bucket survives the loss of a site."
      edit={mayChange && !isDropped && ((onClose) => <EditSites current={replicas} {...{ bucket, group, onClose }} />)}
    >
      {sites.length === 0 ? (
        <Text>
          {isDropped ? 'Read-only, because the bucket is no longer replicated to this site' : 'Only in this site'}
        </Text>
      ) : (
        <Group gap={6}>
          <Badge tone="accent">{home} (home)</Badge>
          {replicas.map((site) => {
            const link = links?.find(({ from, to }) => from === home && to === site);
            return (
              <Badge key={site} tone={link ? toneOf([link]) : 'neutral'}>
                {link ? `${site}: ${describeLinks([link])}` : site}
              </Badge>
            );
          })}
        </Group>
      )}
      {store !== undefined && (sites.length > 0 || group === undefined || isDropped) && (
        <Text c="dimmed" mt={sites.length === 0 ? -10 : 0}>
          {home !== group?.self && `Only the home, ${home}, can change this. `}
          <Anchor component={Link} href="/sites" underline="always">
            {isDropped ? 'Show the dropped copies' : group === undefined ? 'Connect a second site' : 'Show the links'}
          </Anchor>
        </Text>
      )}
    </Setting>
  );
}

function EditSites({ bucket, current, group, onClose }: Editor<readonly string[]> & { readonly group: GroupStatus }) {
  const [chosen, setChosen] = useState([...current]);
  const dropped = current.filter((site) => !chosen.includes(site));
  const sites = [group.self, ...chosen];
  const isStopping = chosen.length === 0 && current.length > 0;
  const checkUnchanged = useUnchangedSetting(bucket, (status) => status.sites);
  const run = async ({ force }: { readonly force: boolean }) => {
    await checkUnchanged();
    if (isStopping) await callAdmin('stopReplicating', { bucket, force });
    else await callAdmin('replicateBucket', { bucket, sites, force });
  };
  return (
    <ActionDialog
      title="Choose the sites"
      label="Apply"
      isDisabled={chosen.length + current.length === 0}
      confirmName={dropped.length > 0 ? bucket : undefined}
      command={
        isStopping
          ? sh`copyset bucket replicate ${bucket} --stop`
          : sh`copyset bucket replicate ${bucket} --sites ${sites.join()}`
      }
      run={run}
      onClose={onClose}
    >
      <Checkbox.Group label={`Replicate from ${group.self} to`} value={chosen} onChange={setChosen}>
        <Stack gap="xs" mt="xs">
          {group.sites
            .filter(({ name }) => name !== group.self)
            .map(({ name }) => (
              <Checkbox key={name} value={name} label={name} />
            ))}
        </Stack>
      </Checkbox.Group>
      {dropped.length > 0 && (
        <Notice tone="warn">
          The copy in {dropped.join(' and ')} becomes read-only, and receives no more changes.
        </Notice>
      )}
    </ActionDialog>
  );
}
