/** The results of verification between sites, as the admin API reports them. See docs/operating/verify-sites.md. */
import { counted } from '../../base/text/counted.ts';

/**
 * How a replica differs from the bucket's home.
 *
 * - `missing`: only the home has the version.
 * - `extra`: only the replica has it.
 * - `content`, `metadata`, `tags`, `acl`, `retention`: both have the version, but not with the same values. Retention
 *   includes the legal hold.
 * - `lost-in-replica`, `lost-at-home`: that site has the version's record, but cannot read one of its blocks.
 * - `settings`: the settings of the bucket differ.
 */
export const differenceKinds = [
  'missing',
  'extra',
  'content',
  'metadata',
  'tags',
  'acl',
  'retention',
  'lost-in-replica',
  'lost-at-home',
  'settings',
] as const;

export type DifferenceKind = (typeof differenceKinds)[number];

export type Difference = {
  /** The next two fields are missing if the difference is in the bucket's settings. */
  readonly key?: string | undefined;
  readonly versionId?: string | undefined;
  readonly kinds: readonly DifferenceKind[];
  /** Full sentences that say what differs, and what a repair has done or why it could not. */
  readonly text: string;
  readonly isRepaired: boolean;
};

/** The progress or the result of comparing one replica with the home of its bucket. */
export type Verification = {
  readonly bucket: string;
  readonly home: string;
  readonly replica: string;
  /** `repaired` means that there were differences and none is left. `failed` says nothing about equality. */
  readonly state: 'running' | 'equal' | 'repaired' | 'different' | 'failed';
  /** How many versions of the replica have been compared. */
  readonly versions: number;
  /** The number of differences that were found, and how many of them were repaired. */
  readonly found: number;
  readonly repaired: number;
  /** Up to 1,000 of the differences. Those that are not repaired come first. */
  readonly differences: readonly Difference[];
  /** Why the verification has failed. */
  readonly error?: string | undefined;
};

/** What is known about one replica. Both the replica and the home report it. */
export type LastVerification = {
  readonly replica: string;
  /** When the last complete verification ended. Undefined if there has been none. */
  readonly endedAtMs?: number | undefined;
  readonly versions: number;
  /** The differences that it has left, and those that it has repaired. */
  readonly differences: number;
  readonly repaired: number;
  /** Why a later attempt has failed. */
  readonly error?: string | undefined;
  /** Whether no verification has ended for two periods. */
  readonly isOverdue: boolean;
};

/** Returns a verdict such as `equal` or `3 differences`. */
export function describeCounts({ differences, repaired }: Pick<LastVerification, 'differences' | 'repaired'>): string {
  if (differences > 0) return `${counted(differences, 'difference')}${repaired > 0 ? ' left' : ''}`;
  return repaired > 0 ? `equal after ${counted(repaired, 'repair')}` : 'equal';
}
