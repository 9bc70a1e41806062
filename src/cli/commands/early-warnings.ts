/** The lines of `status` about growth and disk errors. */

import type { StoreStatus } from '../../admin/contract.ts';
import { withVolumeNames } from '../../admin/volume-names.ts';
import { counted } from '../../base/counted.ts';
import { dayMs } from '../../base/units.ts';
import { printBytes, printDuration } from '../../command/print.ts';

/** Returns an empty string if there is nothing to say. */
export function printEarlyWarnings(store: Pick<StoreStatus, 'forecast' | 'diskErrors' | 'volumes'>): string {
  const { diskErrors = [], volumes } = store;
  const isolated = diskErrors.filter(({ state }) => state === 'isolated');
  const errors = isolated.map(({ volume, errors }) => `${errors} on ${volume}`).join(', ');
  const lines = [describeForecast(store), errors && `Isolated disk errors in the last 30 days: ${errors}`];
  return lines.map((line) => line && `${withVolumeNames(line, volumes)}\n`).join('');
}

function describeForecast({ forecast }: Pick<StoreStatus, 'forecast'>): string {
  if (forecast === undefined) return '';
  const { bytesPerDay, historyMs, firstFull } = forecast;
  const period = `in the last ${printTime(historyMs)}`;
  if (firstFull === undefined) return `The data has not grown ${period}`;
  const { volume, inMs } = firstFull;
  const end =
    inMs > 5 * 365 * dayMs ? 'space lasts for over 5 years' : `${volume} is full first, in ${printTime(inMs)}`;
  return `Growth ${period}: ${printBytes(Math.max(0, bytesPerDay))} a day with copies; ${end}`;
}

function printTime(ms: number): string {
  return ms < 2 * dayMs ? printDuration(ms) : counted(Math.round(ms / dayMs), 'day');
}
