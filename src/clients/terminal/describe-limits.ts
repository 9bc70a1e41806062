/** The limits of a team in words. */
import type { TeamLimits } from '../../base/teams/team.ts';
import { printBytes, printCount } from './print.ts';

/** Describes the limits of a team, for the command line and the console. The text is empty if there are none. */
export function describeLimits({ requests, readBytes, writeBytes }: TeamLimits = {}): string {
  return [
    requests !== undefined && `${printCount(requests)} requests/s`,
    readBytes !== undefined && `read ${printBytes(readBytes)}/s`,
    writeBytes !== undefined && `write ${printBytes(writeBytes)}/s`,
  ]
    .filter((part) => part !== false)
    .join(', ');
}
