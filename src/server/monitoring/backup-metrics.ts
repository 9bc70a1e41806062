/** The metrics of backups and drills. They come from the catalog, so all nodes report the same values. */
import type { RunStatus } from '../../admin/backup-service.ts';
import type { StatusGauge } from './status-gauge.ts';

export function defineBackups(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (run: RunStatus) => number | undefined) =>
    gauge(`copyset_backup_${name}`, help, ({ backups }) =>
      (['backup', 'drill'] as const).flatMap((kind) => {
        const value = backups && read(backups[kind]);
        return value === undefined ? [] : [{ value, labels: { kind } }];
      }),
    );
  each('success_timestamp_seconds', 'The Unix time at which the last good run began.', ({ lastGoodMs }) =>
    lastGoodMs === undefined ? undefined : lastGoodMs / 1000,
  );
  each('failed', '1 if the last run has failed.', ({ error }) => Number(error !== undefined));
  each('overdue', '1 if a scheduled run has not succeeded in time.', ({ isOverdue }) => Number(isOverdue));
  each('unreadable_objects', 'Objects that the last run could not read.', ({ unreadable }) => unreadable);
}
