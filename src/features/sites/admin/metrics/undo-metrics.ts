/** The metrics of the deleted versions that a replica keeps. */

import type { StatusGauge } from '../../../../api/admin/status-gauge.ts';
import type { KeptVersions } from '../../../../clients/admin/undo-service.ts';

export function defineUndo(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (bucket: KeptVersions) => number) =>
    gauge(name, help, ({ kept = [] }) => kept.map((each) => ({ value: read(each), labels: { bucket: each.bucket } })));
  each('copyset_undo_kept_versions', 'Deleted versions that this site can restore.', ({ versions }) => versions);
  each('copyset_undo_kept_bytes', 'The size of the deleted versions that this site keeps.', ({ bytes }) => bytes);
}
