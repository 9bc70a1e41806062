/** The lines about the S3 API that `status` prints for a store and for an edge. */
import type { FrontStatus } from '../../contracts/admin/front-status.ts';
import { printBytes } from './print.ts';

export function describeFront({ lacksSendfile, threads: { serving, wanted }, memory }: FrontStatus): string {
  return [
    wanted === 0 ? '' : `Data threads: ${serving === wanted ? '' : `${serving} of `}${wanted}\n`,
    lacksSendfile ? 'Downloads use more CPU time: sendfile needs Linux and the optional package koffi\n' : '',
    `Memory for transfers: ${printBytes(memory.usedBytes)} of ${printBytes(memory.limitBytes)} used\n`,
  ].join('');
}
