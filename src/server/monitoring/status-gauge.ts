import type { StoreStatus } from '../../admin/contract.ts';
import type { Sample } from '../../observe/metrics/metrics.ts';

/** Defines a gauge whose values are read from the status of the store at each scrape. */
export type StatusGauge = (name: string, help: string, read: (status: StoreStatus) => readonly Sample[]) => void;
