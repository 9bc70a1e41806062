/**
 * Computes when lifecycle rules make something expire or cold. If several rules apply, the earliest time wins. Source:
 * "Lifecycle configuration elements" and "Expiring objects" in the Amazon S3 User Guide.
 */

import { memoize } from '../../../base/collections/memoize.ts';
import { dayMs, KiB } from '../../../base/units.ts';
import type { Lifecycle, LifecycleRule } from '../records/lifecycle.ts';
import type { VersionRecord } from '../records/version.ts';
import type { UploadRecord } from '../uploads.ts';

/** As in Amazon S3, rules leave smaller objects where they are, because moving them saves almost nothing. */
export const minColdBytes = 128 * KiB;

export type Expiration = { readonly atMs: number; readonly ruleId: string };

/** The fields of a version that rules depend on. */
export type Aged = Pick<VersionRecord, 'key' | 'bytes' | 'tags' | 'modifiedAtMs'>;

/** Adds the days, and rounds the result up to the next midnight UTC. */
function afterDays(sinceMs: number, days: number): number {
  return (Math.floor(sinceMs / dayMs) + days + 1) * dayMs;
}

/** Returns when the current version of an object expires. */
export function objectExpiration({ rules }: Lifecycle, version: Aged): Expiration | undefined {
  return earliest(rules, version, ({ expireAfterDays, expireAtMs }) =>
    expireAfterDays === undefined ? expireAtMs : afterDays(version.modifiedAtMs, expireAfterDays),
  );
}

/** Returns when a delete marker is removed that is the only version of its key. A rule with `Days` removes it, too. */
export function markerExpiration({ rules }: Lifecycle, marker: Aged): Expiration | undefined {
  return earliest(rules, marker, ({ removesExpiredMarkers, expireAfterDays }) => {
    if (removesExpiredMarkers === true) return marker.modifiedAtMs;
    return expireAfterDays === undefined ? undefined : afterDays(marker.modifiedAtMs, expireAfterDays);
  });
}

/** `sinceMs` is when the version was replaced, and `newer` is the number of newer noncurrent versions of its key. */
type Noncurrent = { readonly sinceMs: number; readonly newer: number };

export function noncurrentExpiration({ rules }: Lifecycle, version: Aged, { sinceMs, newer }: Noncurrent) {
  return earliest(rules, version, ({ noncurrentDays, keptNoncurrentVersions: kept }) => {
    if (kept === undefined ? noncurrentDays === undefined : newer < kept) return undefined;
    return afterDays(sinceMs, noncurrentDays ?? 0);
  });
}

/** Returns when the current version of an object becomes cold. */
export function objectTransition({ rules }: Lifecycle, version: Aged): Expiration | undefined {
  return earliest(rules, version, (rule) => {
    if (isTooSmallToMove(rule, version)) return undefined;
    return rule.coldAfterDays === undefined ? rule.coldAtMs : coldAfter(version.modifiedAtMs, rule.coldAfterDays);
  });
}

export function noncurrentTransition({ rules }: Lifecycle, version: Aged, { sinceMs, newer }: Noncurrent) {
  return earliest(rules, version, (rule) => {
    const { noncurrentColdDays: days, hotNoncurrentVersions: hot = 0 } = rule;
    return days === undefined || newer < hot || isTooSmallToMove(rule, version) ? undefined : coldAfter(sinceMs, days);
  });
}

/** A rule with 0 days does not wait for midnight. */
function coldAfter(sinceMs: number, days: number): number {
  return days === 0 ? sinceMs : afterDays(sinceMs, days);
}

/** A rule that filters by size has its own minimum. */
function isTooSmallToMove({ largerThanBytes, smallerThanBytes }: LifecycleRule, { bytes }: Aged): boolean {
  return bytes < minColdBytes && (largerThanBytes ?? smallerThanBytes) === undefined;
}

export function hasTransitions({ coldAfterDays, coldAtMs, noncurrentColdDays }: LifecycleRule): boolean {
  return (coldAfterDays ?? coldAtMs ?? noncurrentColdDays) !== undefined;
}

/** Returns when an unfinished upload is aborted. A rule for uploads can only have a prefix as its filter. */
export function uploadExpiration({ rules }: Lifecycle, { key, startedAtMs }: UploadRecord): Expiration | undefined {
  return earliest(rules, { key, bytes: 0 }, ({ abortUploadsAfterDays: days }) =>
    days === undefined ? undefined : afterDays(startedAtMs, days),
  );
}

type Filtered = Omit<Aged, 'modifiedAtMs'>;

function earliest(
  rules: readonly LifecycleRule[],
  subject: Filtered,
  timeOf: (rule: LifecycleRule) => number | undefined,
): Expiration | undefined {
  let found: Expiration | undefined;
  for (const rule of rules) {
    const atMs = appliesTo(rule, subject) ? timeOf(rule) : undefined;
    if (atMs !== undefined && (found === undefined || atMs < found.atMs)) found = { atMs, ruleId: rule.id };
  }
  return found;
}

/** A filter may have thousands of tags. An object has at most ten, so a comparison with this list ends early. */
const tagsOf = memoize(({ tags = {} }: LifecycleRule) => Object.entries(tags));

function appliesTo(rule: LifecycleRule, { key, bytes, tags }: Filtered): boolean {
  const { prefix = '', largerThanBytes = -1, smallerThanBytes = Number.POSITIVE_INFINITY } = rule;
  if (!isActive(rule) || !key.startsWith(prefix) || bytes <= largerThanBytes || bytes >= smallerThanBytes) return false;
  return rule.tags === undefined || tagsOf(rule).every(([name, value]) => tags?.[name] === value);
}

/** A rule from a newer release is not applied, because a field that is unknown here may narrow its filter. */
export function isActive({ isEnabled, unknownFields }: LifecycleRule): boolean {
  return isEnabled && unknownFields === undefined;
}

/** Returns a configuration whose only rule removes everything after this many days. */
export function expiringAfter(days: number): Lifecycle {
  const ages = { expireAfterDays: days, noncurrentDays: days, abortUploadsAfterDays: days };
  return { rules: [{ id: 'expire', isEnabled: true, form: 'Filter', ...ages }] };
}
