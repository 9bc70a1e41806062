import type { Sample } from '../../base/observe/metrics/metrics.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';

/** Defines a gauge whose values are read from the status of the store at each scrape. */
export type StatusGauge<Status = StoreStatus> = (
  name: string,
  help: string,
  read: (status: Status) => readonly Sample[],
) => void;

export function inSeconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1000;
}
