/** The metrics of the replication between sites. Both ends of a link report it, with the same labels. */

import type { OwnStatus } from '../../../../api/admin/own-status.ts';
import { inSeconds, type StatusGauge } from '../../../../api/admin/status-gauge.ts';
import type { Clock } from '../../../../base/clock.ts';
import type { StoreStatus } from '../../../../clients/admin/contract.ts';
import { type BucketLink, lagMsOf, linksOf } from '../../../../clients/admin/replication-status.ts';
import type { LastVerification } from '../../../../clients/admin/verification.ts';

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
  each('pending_bytes', 'The size of the versions that the replica lacks.', ({ pendingBytes }) => pendingBytes);
  each('pending_changes', 'Writes and deletes that the replica lacks.', ({ pendingChanges }) => pendingChanges);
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

/** Only the source of a link knows what it keeps for the reader. */
export function defineBacklogs(gauge: StatusGauge<Pick<StoreStatus, 'replication'>>): void {
  const help = 'Always 1; the log or the tombstones that the replica lacks are close to a limit, or were dropped.';
  gauge('copyset_link_backlog', help, ({ replication = [] }) =>
    replication.flatMap(({ bucket, links, issues }) =>
      links.flatMap(({ from, to }) =>
        (['large', 'dropped'] as const)
          .filter((state) =>
            issues.some(({ code, about }) => code === `replication.backlog_${state}` && about.site === to),
          )
          .map((state) => ({ value: 1, labels: { bucket, from, to, state } })),
      ),
    ),
  );
}

/** A replica and its home report the same verification. */
export function defineVerifications(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (last: LastVerification) => number | undefined) =>
    gauge(`copyset_verification_${name}`, help, ({ replication = [] }) =>
      replication.flatMap(({ bucket, verifications = [] }) =>
        verifications.flatMap((last) => {
          const value = read(last);
          return value === undefined ? [] : [{ value, labels: { bucket, replica: last.replica } }];
        }),
      ),
    );
  each('timestamp_seconds', 'When the replica was last compared with its home.', (last) => inSeconds(last.endedAtMs));
  each('differences', 'The differences that the last verification has left.', ({ differences }) => differences);
  each('overdue', '1 if no verification has ended for two periods.', ({ isOverdue }) => (isOverdue ? 1 : 0));
}

/** Every site of a bucket reports the roles as it knows them. */
export function defineRoles(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  gauge(
    'copyset_bucket_epoch',
    'Increases with every forced failover; the home is in the label.',
    ({ replication = [] }) =>
      replication.map(({ bucket, home, epoch }) => ({ value: epoch, labels: { bucket, home } })),
  );
  gauge('copyset_bucket_held', 'Always 1; the label says why this home accepts no writes.', ({ replication = [] }) =>
    replication.flatMap(({ bucket, hold }) =>
      hold === undefined ? [] : [{ value: 1, labels: { bucket, reason: hold } }],
    ),
  );
  gauge(
    'copyset_bucket_dropped',
    'Always 1; the copy is read-only, because it is no longer replicated.',
    ({ dropped = [] }) => dropped.map(({ bucket }) => ({ value: 1, labels: { bucket } })),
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
