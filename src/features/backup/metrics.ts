/** The metric of backups and drills. All nodes report the same values. */

import type { StatusGauge } from '../../store/admin/feature.ts';

export function defineBackups(gauge: StatusGauge): void {
  gauge('copyset_backup_success_timestamp_seconds', 'The Unix time at which the last good run began.', ({ backups }) =>
    (['backup', 'drill'] as const).flatMap((kind) => {
      const lastGoodMs = backups?.[kind].lastGoodMs;
      return lastGoodMs === undefined ? [] : [{ value: lastGoodMs / 1000, labels: { kind } }];
    }),
  );
}
