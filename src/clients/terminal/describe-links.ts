/** Describes the links and conflicts between sites, for the command line and the console. */

import { sh } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import type { Conflict } from '../../contracts/admin/conflict-service.ts';
import type { LinkStatus } from '../../contracts/admin/replication-status.ts';
import { printBytes, printDuration } from './print.ts';

/** These states are in the order from the worst to the best. */
const stateTexts = {
  stopped: 'stopped',
  unreachable: 'unreachable',
  scanning: 'scanning',
  'catching-up': 'catching up',
  'in-sync': 'in sync',
} as const satisfies Record<LinkStatus['state'], string>;

/** Describes the states of links and what they lack, such as `catching up, 12 changes pending (38 GiB)`. */
export function describeState(links: readonly LinkStatus[]): string {
  const states = Object.entries(stateTexts).flatMap(([state, text]) => {
    const { length } = links.filter((link) => link.state === state);
    if (length === 0) return [];
    return length === links.length ? text : `${length} ${text}`;
  });
  const changes = links.reduce((sum, { pendingChanges }) => sum + pendingChanges, 0);
  const bytes = links.reduce((sum, { pendingBytes }) => sum + pendingBytes, 0);
  const pending = changes === 0 ? [] : [`${counted(changes, 'change')} pending (${printBytes(bytes)})`];
  return [...states, ...pending].join(', ');
}

/** Says what differences have saved on links or at edges. The list is empty if they have saved nothing. */
export function describeSaved(receivers: readonly { readonly savedBytes?: number | undefined }[]): string[] {
  const bytes = receivers.reduce((sum, { savedBytes = 0 }) => sum + savedBytes, 0);
  return bytes === 0 ? [] : [`${printBytes(bytes)} saved by differences`];
}

/** Prints the local time with its zone, and the date unless it is today. Milliseconds are cut off, never rounded up. */
export function printTime(ms: number, nowMs: number): string {
  // The Swedish format of dates is that of ISO 8601.
  const [date, today] = [ms, nowMs].map((each) => new Date(each).toLocaleDateString('sv-SE'));
  // An abbreviation such as CST stands for several zones, so it could not be pasted into a command.
  const timeZoneName = new Date(ms).getTimezoneOffset() === 0 ? 'short' : 'shortOffset';
  const time = new Date(ms).toLocaleTimeString('en-US', { hourCycle: 'h23', timeZoneName });
  return date === today ? time : `${date} ${time}`;
}

/** Says how far the clock of another site is off, such as `3 s ahead`. */
export function printSkew(skewMs: number): string {
  if (Math.abs(skewMs) < 1_000) return 'in step';
  return `${printDuration(Math.abs(skewMs))} ${skewMs > 0 ? 'ahead' : 'behind'}`;
}

export const conflictAdvice = 'Unless the bucket has versioning, restoring a version deletes the winner.';

export type ConflictCommands = { readonly restore: string; readonly dismiss: string };

/** Returns the commands that restore or delete the version that has lost. `flags` is appended to both. */
export function conflictCommands({ bucket, key, other }: Conflict, flags: readonly string[] = []): ConflictCommands {
  const { versionId, isDeleteMarker } = other;
  const object = `s3://${bucket}/${key}`;
  const restore = isDeleteMarker
    ? sh`copyset rm ${object} ${flags}`
    : sh`copyset cp --version-id ${versionId} ${object} ${object} ${flags}`;
  return { restore, dismiss: sh`copyset rm --version-id ${versionId} ${object} ${flags}` };
}
