/** The replicated buckets, with the role of each site and the state of each link. */

import { Anchor, Group, Stack, Text } from '@mantine/core';
import { ArrowRightLeft } from 'lucide-react';
import { Link } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { describeSaved } from '../../../src/clients/terminal/describe-links.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import type { FollowedJob } from '../../api/jobs.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, ActionButton, ActionMenu } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { BucketFailoverDialog } from './failover.tsx';
import { describeLinks, describeWatermark, replicationOf, toneOf } from './links.ts';
import { ReplicateDialog } from './replicate.tsx';

type Props = { readonly store: StoreStatus; readonly group: GroupStatus; readonly rejoin: FollowedJob };
type Row = { readonly status: BucketReplicationStatus };

export function Buckets({ store, group, rejoin }: Props) {
  const replication = replicationOf(store);
  const hasPeers = group.sites.length > 1;
  const columns: readonly Column<BucketReplicationStatus>[] = [
    { head: 'Bucket', cell: (status) => <Name status={status} /> },
    { head: 'Roles', cell: (status) => <Roles status={status} /> },
    { head: 'Links', cell: (status) => <LinkList status={status} /> },
    {
      head: 'Actions',
      isHeadHidden: true,
      right: true,
      cell: (status) => (
        <Group gap="xs" justify="flex-end" wrap="nowrap">
          <FailoverButton status={status} self={group.self} />
          <ActionMenu of={`bucket ${status.bucket}`} actions={actionsOn(status, group, rejoin)} />
        </Group>
      ),
    },
  ];
  const replicate = (
    <ActionButton
      id="replicate"
      label="Replicate a bucket"
      needs={{ action: 'admin:replicateBucket' }}
      applies={hasPeers}
      dialog={(onClose) => <ReplicateDialog group={group} onClose={onClose} />}
    />
  );
  return (
    <Section title="Replicated buckets" actions={replicate} isFlush>
      {replication.length === 0 ? (
        <Empty icon={ArrowRightLeft} title="No bucket is replicated yet">
          {hasPeers
            ? 'Choose a bucket, and the sites that get a copy of it. The objects that it has already are copied, too.'
            : 'When another site has used its invitation, you can choose the buckets that it gets.'}
        </Empty>
      ) : (
        <DataTable label="Replicated buckets" columns={columns} rows={replication} keyOf={({ bucket }) => bucket} />
      )}
    </Section>
  );
}

function Name({ status: { bucket, writers, failsOverAutomatically, readsLatest } }: Row) {
  const settings = [
    writers === undefined ? 'primary-replica' : 'multi-primary',
    failsOverAutomatically && 'automatic failover',
    readsLatest && 'reads latest',
  ];
  return (
    <Named detail={settings.filter(Boolean).join(', ')}>
      <Anchor component={Link} href={`/objects/${bucket}`} inherit>
        {bucket}
      </Anchor>
    </Named>
  );
}

const holds = {
  moving: 'writes wait while the home moves',
  'taking-over': 'writes wait while this site takes over',
  restored: 'requests are refused after a restore',
} as const;

function Roles({ status: { sites, home, writers, standby, hold } }: Row) {
  const roleOf = (site: string) => {
    if (site === home) return 'home';
    if (site === standby?.site) return standby.state === 'ready' ? 'standby, ready' : 'standby';
    return writers?.includes(site) ? 'accepts writes' : 'replica';
  };
  return (
    <Stack gap={4} align="flex-start">
      {sites.map((site) => (
        <Text key={site}>
          {site}{' '}
          <Text span c="dimmed">
            {roleOf(site)}
          </Text>{' '}
          {site === standby?.site && standby.state !== 'ready' && <Badge tone="warn">not ready</Badge>}
        </Text>
      ))}
      {hold !== undefined && <Badge tone={hold === 'restored' ? 'bad' : 'warn'}>{holds[hold]}</Badge>}
    </Stack>
  );
}

function LinkList({ status: { links } }: Row) {
  return (
    <Stack gap={4}>
      {links.map((link) => (
        <Group key={`${link.from} ${link.to}`} gap="0 0.6rem">
          <Text miw="7rem">
            {link.from} → {link.to}
          </Text>
          <Badge tone={toneOf([link])}>{describeLinks([link])}</Badge>
          <Text size="xs" c="dimmed">
            {[describeWatermark([link]), ...describeSaved([link])].join(' · ')}
          </Text>
        </Group>
      ))}
    </Stack>
  );
}

/** A home that was restored, or whose failover was interrupted, accepts writes only after another failover. */
function FailoverButton({ status: { bucket, home, hold }, self }: Row & { readonly self: string }) {
  return (
    <ActionButton
      id={`failover:${bucket}`}
      label="Fail over"
      look="small"
      needs={{ action: 'admin:takeOverBucket', bucket }}
      applies={home !== self || hold === 'restored' || hold === 'taking-over'}
      dialog={(onClose) => <BucketFailoverDialog bucket={bucket} self={self} onClose={onClose} />}
    />
  );
}

function actionsOn(status: BucketReplicationStatus, group: GroupStatus, rejoin: Props['rejoin']): Action[] {
  const { bucket, home } = status;
  const isHome = home === group.self;
  return [
    {
      id: `replicate:${bucket}`,
      label: 'Change the sites and roles',
      needs: { action: 'admin:replicateBucket', bucket },
      applies: isHome,
      dialog: (onClose) => <ReplicateDialog group={group} before={status} onClose={onClose} />,
    },
    {
      id: `rejoin:${bucket}`,
      label: 'Rejoin',
      needs: { action: 'admin:rejoinBucket', bucket },
      applies: !isHome,
      dialog: (onClose) => (
        <ActionDialog
          title={`Rejoin ${bucket}`}
          label="Rejoin"
          command={sh`copyset bucket rejoin ${bucket}`}
          confirmName={bucket}
          run={() => rejoin.start((signal) => streamAdmin('rejoinBucket', { bucket }, signal))}
          onClose={onClose}
        >
          <Text>
            This site’s replica becomes equal to the bucket in site {home}. Versions that exist only here move to{' '}
            <code className="inline-code">{bucket}.unreplicated</code>.
          </Text>
        </ActionDialog>
      ),
    },
    {
      id: `stop:${bucket}`,
      label: 'Stop replicating',
      needs: { action: 'admin:stopReplicating', bucket },
      dialog: (onClose) => (
        <ActionDialog
          title={`Stop replicating ${bucket}`}
          label="Stop replicating"
          command={sh`copyset bucket replicate ${bucket} --stop`}
          confirmName={bucket}
          run={({ force }) => callAdmin('stopReplicating', { bucket, force })}
          onClose={onClose}
        >
          <Text>
            {isHome
              ? 'The other sites keep read-only copies, which get no further changes.'
              : 'This site’s copy becomes an independent bucket, which gets no further changes.'}{' '}
            No object is deleted, but a copy that is not in sync may lack some.
          </Text>
        </ActionDialog>
      ),
    },
  ];
}
