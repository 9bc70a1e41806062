/** How the picture and the tables show links and sites. */
import type { GroupSiteStatus } from '../../../src/admin/group-service.ts';
import type { LinkStatus } from '../../../src/admin/replication-status.ts';
import { printTime } from '../../../src/command/describe-links.ts';
import type { Tone } from '../../ui/state.tsx';

export const siteTones = {
  'this-site': 'accent',
  connected: 'good',
  connecting: 'warn',
  unreachable: 'bad',
} as const satisfies Record<GroupSiteStatus['state'], Tone>;

/** Returns the tone of the worst link. */
export function toneOf(links: readonly LinkStatus[]): Tone {
  const states = new Set(links.map(({ state }) => state));
  if (states.has('stopped') || states.has('unreachable')) return 'bad';
  if (states.has('scanning')) return 'warn';
  return states.has('catching-up') ? 'accent' : 'good';
}

/** The oldest watermark holds for all the links. */
export function describeWatermark(links: readonly LinkStatus[]): string {
  const watermarks = links.flatMap(({ watermarkMs }) => watermarkMs ?? []);
  if (watermarks.length < links.length) return 'no complete copy yet';
  return `safe up to ${printTime(Math.min(...watermarks), Date.now())}`;
}
