/** The metrics about wrong clocks. */
import type { OwnStatus } from '../../api/admin/own-status.ts';
import type { StatusGauge } from '../../api/admin/status-gauge.ts';

export function defineClocks(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  gauge('copyset_node_clock_skew_seconds', "How far the node's clock is ahead of the site's.", ({ nodes = [] }) =>
    nodes.flatMap(({ name, clockSkewMs }) =>
      clockSkewMs === undefined ? [] : [{ value: clockSkewMs / 1000, labels: { node: name } }],
    ),
  );
  own('copyset_date_unconfirmed', '1 while the clock is far from the last date that was recorded.', (status) => [
    { value: status.unconfirmedDate === undefined ? 0 : 1 },
  ]);
}
