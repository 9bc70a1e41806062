/** The metrics of the replication between sites. Both ends of a link report it, with the same labels. */

import type { Clock } from '../../../../base/clock.ts';
import type { OwnStatus } from '../../../../contracts/admin/contract.ts';
import { type BucketLink, lagMsOf, linksOf } from '../../../../contracts/admin/replication-status.ts';
import { inSeconds, type StatusGauge } from '../../../../store/admin/feature.ts';

export function defineLinks(gauge: StatusGauge, own: StatusGauge<OwnStatus>, clock: Clock): void {
  const each = (name: string, help: string, read: (link: BucketLink) => number | undefined) =>
    gauge(`copyset_link_${name}`, help, ({ replication = [] }) =>
      linksOf(replication).flatMap((link) => {
        const value = read(link);
        return value === undefined ? [] : [{ value, labels: labelsOf(link) }];
      }),
    );
  each('watermark_timestamp_seconds', 'Everything written before this Unix time is durable in the replica.', (link) =>
    inSeconds(link.watermarkMs),
  );
  each('lag_seconds', 'The age of the watermark.', (link) => inSeconds(lagMsOf(link, clock.wallMs())));
  const ifKnown = (link: BucketLink) => (link.isPendingUnknown === true ? undefined : link);
  each('pending_bytes', 'The size of the versions that the replica lacks.', (link) => ifKnown(link)?.pendingBytes);
  each('pending_changes', 'Writes and deletes that the replica lacks.', (link) => ifKnown(link)?.pendingChanges);
  each('saved_bytes', 'Bytes that differences have kept off the link.', ({ savedBytes = 0 }) => savedBytes);
  gauge('copyset_link_state', 'Always 1; the state is in the label.', ({ replication = [] }) =>
    linksOf(replication).map((link) => ({ value: 1, labels: { ...labelsOf(link), state: link.state } })),
  );
  gauge('copyset_site_clock_skew_seconds', "How far the site's clock is ahead of this one.", ({ group }) =>
    (group?.sites ?? []).flatMap(({ name, clockSkewMs }) =>
      clockSkewMs === undefined ? [] : [{ value: clockSkewMs / 1000, labels: { peer: name } }],
    ),
  );
  own(
    'copyset_site_received_bytes',
    'Bytes of blocks that this process has received from the site since it started.',
    ({ receivedBytes = {} }) => Object.entries(receivedBytes).map(([peer, value]) => ({ value, labels: { peer } })),
  );
}

/** A replica and its home report the same verification. */
export function defineVerifications(gauge: StatusGauge): void {
  const help = 'When the replica was last compared with its home.';
  gauge('copyset_verification_timestamp_seconds', help, ({ replication = [] }) =>
    replication.flatMap(({ bucket, verifications = [] }) =>
      verifications.flatMap(({ replica, endedAtMs }) =>
        endedAtMs === undefined ? [] : [{ value: endedAtMs / 1000, labels: { bucket, replica } }],
      ),
    ),
  );
}

/** Every site of a bucket reports the roles as it knows them. */
export function defineRoles(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  gauge(
    'copyset_bucket_epoch',
    'Increases with every forced failover; the home is in the label.',
    ({ replication = [] }) =>
      replication.map(({ bucket, home, epoch }) => ({ value: epoch, labels: { bucket, home } })),
  );
  gauge('copyset_standby_ready', '1 if the standby has every write that was acknowledged.', ({ replication = [] }) =>
    replication.flatMap(({ bucket, standby }) =>
      standby === undefined
        ? []
        : [{ value: standby.state === 'ready' ? 1 : 0, labels: { bucket, standby: standby.site } }],
    ),
  );
  own('copyset_arbiter_up', '1 if the arbiter answers this process.', ({ arbiter }) =>
    arbiter === undefined ? [] : [{ value: arbiter.failure === undefined ? 1 : 0 }],
  );
  gauge(
    'copyset_unreplicated_versions',
    'Writes that a rejoin has set aside, counted up to 1,000.',
    ({ unreplicated = [] }) => unreplicated.map(({ bucket, versions }) => ({ value: versions, labels: { bucket } })),
  );
}

function labelsOf({ bucket, from, to }: BucketLink) {
  return { bucket, from, to };
}
