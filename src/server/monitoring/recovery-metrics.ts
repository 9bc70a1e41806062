/** The metrics about losing and restoring the catalog. */
import type { StatusGauge } from './status-gauge.ts';

export function defineRecovery(gauge: StatusGauge): void {
  gauge('copyset_catalog_old', '1 if the catalog is older than the volumes, so no blocks are deleted.', (status) => [
    { value: status.oldCatalog === undefined ? 0 : 1 },
  ]);
}
