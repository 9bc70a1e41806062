/** Decides how many copies a bucket gets if nobody names a number, without I/O. See docs/design/placement.md. */
import type { StoreEntry } from '../../catalog/records/store-entry.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';

export const usualCopies = 3;

/**
 * - chosen: an operator has named the number with the option `replicas`.
 * - domains: the number follows the failure domains.
 * - fixed: the store keeps the number of its first start, which an operator may or may not have chosen.
 */
export type CopiesSource = 'chosen' | 'domains' | 'fixed';

type CopiesRule = { readonly source: CopiesSource; readonly copies: number };

/** `configured` is the value of the option `replicas`. */
export function copiesRuleOf({ copies, copiesSource }: StoreEntry, configured: number | undefined): CopiesRule {
  if (configured !== undefined) return { source: 'chosen', copies: configured };
  return { source: copiesSource ?? 'fixed', copies };
}

/** One copy for each failure domain, up to three. */
export function copiesFor(volumes: readonly VolumeEntry[]): number {
  const domains = new Set(volumes.filter(isCountedOn).map(({ domain }) => domain.join('/')));
  return Math.max(1, Math.min(usualCopies, domains.size));
}

/** A volume that has failed counts until an operator takes it out, so that a failure never lowers the number. */
function isCountedOn({ state, cause, replacedBy }: VolumeEntry): boolean {
  const hasFailed = cause === 'offline' || cause === 'sync-failed' || cause === 'errors';
  return state === 'active' || (hasFailed && replacedBy === undefined);
}
