/** Converts samples into the units of the tables. */
import type { Sample } from './cells.ts';
import { pageKeys, type Workload } from './workload.ts';

export type RateUnit = 'MB/s' | 'requests/s' | 'keys/s';
export type CpuUnit = 's/GB' | 'us/request' | 'us/page';

/** Throughput is measured in bytes for large objects, and in requests for small ones and mixed workloads. */
function isInBytes(workload: Workload): boolean {
  return workload.kind !== 'mixed' && workload.bytes >= 100_000;
}

export function rateUnitOf(workload: Workload): RateUnit {
  if (workload.kind === 'list') return 'keys/s';
  return isInBytes(workload) ? 'MB/s' : 'requests/s';
}

export function cpuUnitOf(workload: Workload): CpuUnit {
  if (workload.kind === 'list') return 'us/page';
  return isInBytes(workload) ? 's/GB' : 'us/request';
}

export function rateOf({ workload, outcome: { requests, seconds } }: Sample): number {
  if (workload.kind === 'list') return (requests * pageKeys) / seconds;
  return isInBytes(workload) ? (requests * workload.bytes) / 1e6 / seconds : requests / seconds;
}

/** Undefined if no request succeeded. */
export function cpuOf({ workload, outcome: { requests }, cpuSeconds }: Sample): number | undefined {
  if (requests === 0) return undefined;
  return isInBytes(workload) ? cpuSeconds / ((requests * workload.bytes) / 1e9) : (cpuSeconds / requests) * 1e6;
}

export function toMB(mebibytes: number): number {
  return (mebibytes * 2 ** 20) / 1e6;
}
