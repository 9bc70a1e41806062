/** The lines of `status` about growth and disk errors. */

import { describeForecast } from '../../../clients/terminal/describe-forecast.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { withVolumeNames } from '../../../contracts/admin/volume-names.ts';

/** Returns an empty string if there is nothing to say. */
export function printEarlyWarnings(store: Pick<StoreStatus, 'forecast' | 'diskErrors' | 'volumes'>): string {
  const { diskErrors = [], volumes } = store;
  const isolated = diskErrors.filter(({ state }) => state === 'isolated');
  const errors = isolated.map(({ volume, errors }) => `${errors} on ${volume}`).join(', ');
  const lines = [describeForecast(store), errors && `Isolated disk errors in the last 30 days: ${errors}`];
  return lines.map((line) => line && `${withVolumeNames(line, volumes)}\n`).join('');
}
