/** Describes the growth of the data, for the command line and the console. */

import { counted } from '../../base/text/counted.ts';
import { dayMs } from '../../base/units.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import { printBytes, printDuration } from './print.ts';

/** Returns an empty string if there is no forecast yet. The text names volumes by their ids. */
export function describeForecast({ forecast }: Pick<StoreStatus, 'forecast'>): string {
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
