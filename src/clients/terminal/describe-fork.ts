/** Describes where a fork came from, for the command line and the console. */
import type { ForkRequest } from '../../contracts/admin/fork-service.ts';
import { printLine } from './print.ts';

/** Returns a text such as `read-only fork of s3://data/train/`. */
export function describeFork({ bucket, prefix, isReadOnly }: Omit<ForkRequest, 'name'>): string {
  return `${isReadOnly === true ? 'read-only fork' : 'fork'} of ${printLine(`s3://${bucket}/${prefix}`)}`;
}
