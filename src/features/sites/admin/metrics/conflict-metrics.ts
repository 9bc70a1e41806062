/** The metric of the conflicts in multi-primary buckets. */
import type { StatusGauge } from '../../../../api/admin/status-gauge.ts';

export function defineConflicts(gauge: StatusGauge): void {
  gauge('copyset_conflicts', 'Versions that a concurrent write in another site hides.', ({ conflicts = [] }) =>
    conflicts.map(({ bucket, count }) => ({ value: count, labels: { bucket } })),
  );
}
