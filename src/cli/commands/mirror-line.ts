/** The lines of `status` about the Hub API and its mirror. */

import { counted } from '../../base/counted.ts';
import type { MirrorStatus } from '../../clients/admin/mirror-status.ts';
import { printDuration } from '../../clients/terminal/print.ts';

export function printHubBuckets(buckets: readonly string[] | undefined): string {
  if (buckets === undefined) return '';
  return buckets.length === 0 ? 'The Hub API is off\n' : `The Hub API is on only for ${buckets.join(', ')}\n`;
}

export function printMirror(mirror: MirrorStatus | undefined, nowMs: number): string {
  if (mirror === undefined) return '';
  const { upstream, bucket, lastRequest: last, fetches } = mirror;
  const ago = `${printDuration(Math.max(0, nowMs - (last?.atMs ?? 0)))} ago`;
  const health = last?.error === undefined ? `answered ${ago}` : `failed ${ago}`;
  const work = fetches === 0 ? '' : `; fetching ${counted(fetches, 'file')}`;
  const state = last === undefined ? 'has not been asked yet' : health;
  return `Bucket ${bucket} mirrors ${upstream}, which ${state}${work}\n`;
}
