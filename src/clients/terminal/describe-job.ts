/** Describes the progress of a job, for the command line and the console. */

import { counted } from '../../base/text/counted.ts';
import type { JobProgress } from '../../contracts/admin/contract.ts';
import type { MoveEstimate } from '../../contracts/admin/node-service.ts';
import { printBytes, printCount, printDuration } from './print.ts';

/** Returns a number from 0 to 1. It is 0 while the total is unknown. */
export function fractionDone({ done, total }: JobProgress): number {
  return total === undefined || total === 0 ? 0 : Math.min(1, done / total);
}

/** Names a job and its subject, such as `drain of v2`. */
export function nameOfJob({ kind, volume, volumeName, ofNode, bucket }: JobProgress): string {
  const subject = volumeName ?? volume ?? ofNode ?? bucket;
  return subject === undefined ? kind : `${kind} ${kind === 'fork' ? 'into' : 'of'} ${subject}`;
}

/** Describes a job in one line, such as `drain of v2: 1,200 of 4,800 blocks, 25 %, 12 s left`. */
export function describeProgress(progress: JobProgress): string {
  const { state, total, etaMs, error, waitsFor } = progress;
  const name = nameOfJob(progress);
  if (state === 'failed') return `${name} failed: ${error ?? 'unknown reason'}`;
  if (state === 'done') return `${name} done: ${amountOf(progress)}`;
  const part = total === undefined || total === 0 ? '' : `, ${Math.floor(fractionDone(progress) * 100)} %`;
  if (waitsFor !== undefined) return `${name}: ${amountOf(progress)}${part}, waits for ${waitsFor}`;
  const eta = etaMs === undefined ? '' : `, ${printDuration(etaMs)} left`;
  return `${name}: ${amountOf(progress)}${part}${eta}`;
}

/** Formats how much of a job is done, such as `1,200 of 4,800 blocks` or `3.0 GiB of 5.0 GiB`. */
function amountOf({ unit, done, total }: JobProgress): string {
  const print = unit === 'bytes' ? printBytes : printCount;
  const withUnit = (count: number) => (unit === 'bytes' ? printBytes(count) : counted(count, unit.slice(0, -1)));
  return total === undefined || total === done ? withUnit(done) : `${print(done)} of ${withUnit(total)}`;
}

/** Says what a change of the nodes would move, and how long that would take. */
export function describeEstimate({ bytes, blocks, receivers, durationMs, bytesPerSecond }: MoveEstimate): string {
  if (blocks === 0) return 'No data has to move.';
  return (
    `${printBytes(bytes)} in ${counted(blocks, 'block')} will be copied to ${counted(receivers, 'volume')}. ` +
    `That takes about ${printDuration(Math.max(1000, durationMs))} at ${printBytes(bytesPerSecond)}/s per volume.`
  );
}
