/** The lines about the S3 API that `status` prints for a store and for an edge. */
import { counted } from '../../base/counted.ts';
import type { FrontStatus } from '../admin/front-status.ts';
import { printBytes } from './print.ts';

export function describeFront({ kind, reason, threads: { serving, wanted }, memory }: FrontStatus): string {
  const threads = wanted === 0 ? '' : `, ${serving === wanted ? '' : `${serving} of `}${counted(wanted, 'thread')}`;
  return (
    `HTTP server: ${kind}${threads} (${reason})\n` +
    `Memory for transfers: ${printBytes(memory.usedBytes)} of ${printBytes(memory.limitBytes)} used\n`
  );
}
