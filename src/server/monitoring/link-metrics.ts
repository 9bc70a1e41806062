/** The metrics of the replication between sites. Both ends of a link report it, with the same labels. */
import { type BucketLink, lagMsOf, linksOf } from '../../admin/replication-status.ts';
import type { Clock } from '../../base/clock.ts';
import type { StatusGauge } from './status-gauge.ts';

export function defineLinks(gauge: StatusGauge, clock: Clock): void {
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
  gauge('copyset_link_state', 'Always 1; the state is in the label.', ({ replication = [] }) =>
    linksOf(replication).map((link) => ({ value: 1, labels: { ...labelsOf(link), state: link.state } })),
  );
  gauge('copyset_site_clock_skew_seconds', "How far the site's clock is ahead of this one.", ({ group }) =>
    (group?.sites ?? []).flatMap(({ name, clockSkewMs }) =>
      clockSkewMs === undefined ? [] : [{ value: clockSkewMs / 1000, labels: { peer: name } }],
    ),
  );
  gauge(
    'copyset_site_received_bytes',
    'Bytes of blocks that this process has received from the site since it started.',
    ({ receivedBytes = {} }) => Object.entries(receivedBytes).map(([peer, value]) => ({ value, labels: { peer } })),
  );
}

function labelsOf({ bucket, from, to }: BucketLink) {
  return { bucket, from, to };
}

function inSeconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1000;
}
