/** The metrics about losing and restoring the catalog. */
import type { OwnStatus } from '../../api/admin/own-status.ts';
import type { StatusGauge } from '../../api/admin/status-gauge.ts';

export function defineRecovery(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  own('copyset_catalog_old', '1 if the catalog is older than the volumes, so no blocks are deleted.', (status) => [
    { value: Number(status.isCatalogOld) },
  ]);
  gauge('copyset_catalog_copy_age_seconds', 'Age of the copy of the catalog in a volume.', (status) =>
    (status.catalogCopies ?? []).map(({ volume, ageMs }) => ({ value: ageMs / 1000, labels: { volume } })),
  );
}
