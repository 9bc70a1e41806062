/** How the picture and the tables show links and sites. */

import { describeState, printTime } from '../../../src/clients/terminal/describe-links.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { GroupSiteStatus } from '../../../src/contracts/admin/group-service.ts';
import {
  type BucketReplicationStatus,
  caveatsOf,
  type LinkStatus,
} from '../../../src/contracts/admin/replication-status.ts';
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
  if (states.has('scanning') || links.some(({ hasColdFailure }) => hasColdFailure)) return 'warn';
  return states.has('catching-up') ? 'accent' : 'good';
}

export function describeLinks(links: readonly LinkStatus[]): string {
  return [describeState(links), ...caveatsOf(links)].join(', ');
}

export function describeBandwidth(limitBytesPerSecond: number | undefined): string {
  return limitBytesPerSecond === undefined ? 'no limit' : `up to ${printBytes(limitBytesPerSecond)}/s`;
}

/** The oldest watermark holds for all the links. */
export function describeWatermark(links: readonly LinkStatus[]): string {
  const watermarks = links.flatMap(({ watermarkMs }) => watermarkMs ?? []);
  if (watermarks.length < links.length) return 'no complete copy yet';
  return `safe up to ${printTime(Math.min(...watermarks), Date.now())}`;
}

/** A link notices an outage later than the group does. It must not look healthy in the meantime. */
export function replicationOf({ replication = [], group }: StoreStatus): BucketReplicationStatus[] {
  const isSilent = (site: string) => group?.sites.find(({ name }) => name === site)?.state === 'unreachable';
  const shown = (link: LinkStatus): LinkStatus =>
    link.state !== 'stopped' && (isSilent(link.from) || isSilent(link.to)) ? { ...link, state: 'unreachable' } : link;
  return replication.map((status) => ({ ...status, links: status.links.map(shown) }));
}
