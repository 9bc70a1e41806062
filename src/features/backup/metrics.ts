/** The metrics of backups and drills. All nodes report the same values, except for the keys that they lack. */

import type { OwnStatus } from '../../api/admin/own-status.ts';
import type { StatusGauge } from '../../api/admin/status-gauge.ts';
import type { RunStatus } from '../../clients/admin/backup-service.ts';

export function defineBackups(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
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
  gauge('copyset_backup_failed', '1 if the last backup, drill or pruning has failed.', ({ backups }) => {
    const errors = backups && { backup: backups.backup.error, drill: backups.drill.error, prune: backups.pruneError };
    return Object.entries(errors ?? {}).map(([kind, error]) => ({
      value: Number(error !== undefined),
      labels: { kind },
    }));
  });
  each('overdue', '1 if a scheduled run has not succeeded in time.', ({ isOverdue }) => Number(isOverdue));
  each('unreadable_objects', 'Objects that the last run could not read.', ({ unreadable }) => unreadable);
  own('copyset_backup_missing_keys', 'Master keys that some backup needs and this node lacks.', ({ backups }) =>
    backups === undefined ? [] : [{ value: backups.missingKeys.length }],
  );
}
