/** The metrics of the deleted versions that a replica keeps. */

import type { StatusGauge } from '../../../../store/admin/feature.ts';

export function defineUndo(gauge: StatusGauge): void {
  const each = (name: string, help: string, field: 'versions' | 'bytes') =>
    gauge(name, help, ({ kept = [], deletedBuckets = [] }) => {
      const all = [...kept, ...deletedBuckets.filter(({ versions }) => versions > 0)];
      return [...Map.groupBy(all, ({ bucket }) => bucket)].map(([bucket, some]) => ({
        value: some.reduce((sum, one) => sum + one[field], 0),
        labels: { bucket },
      }));
    });
  each('copyset_undo_kept_versions', 'Deleted versions that this site can restore.', 'versions');
  each('copyset_undo_kept_bytes', 'The size of the deleted versions that this site keeps.', 'bytes');
}
