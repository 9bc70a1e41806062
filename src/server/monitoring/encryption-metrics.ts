/** The metric about encryption at rest. */
import type { OwnStatus } from '../../api/admin/own-status.ts';
import type { StatusGauge } from '../../api/admin/status-gauge.ts';

export function defineEncryption(gauge: StatusGauge<OwnStatus>): void {
  const help = 'Master keys that this node lacks, plus key sources that it cannot use.';
  gauge('copyset_encryption_key_problems', help, ({ encryption }) => [
    { value: (encryption?.missingKeys.length ?? 0) + (encryption?.failures.length ?? 0) },
  ]);
}
