/** Sums up what the members of a fleet report about each other, for `status`, the metrics and the console. */
import type { MemberStatus } from './edge-service.ts';

export const memberConditions = ['connected', 'silent', 'skipped', 'duplicate', 'disk-failed'] as const;

export type JudgedMember = MemberStatus & {
  /** `skipped` means that the member calls the site, but another one cannot reach it or got wrong bytes from it. */
  readonly condition: (typeof memberConditions)[number];
};

/** Adds the condition to each member. The complaints of silent members are outdated, and do not count. */
export function judgeMembers(members: readonly MemberStatus[]): JudgedMember[] {
  const skipped = new Set(members.flatMap(skippedBy));
  const conditionOf = ({ name, state, duplicates, isDiskFailing }: MemberStatus) => {
    if (state === 'silent') return state;
    if (duplicates.length > 0) return 'duplicate';
    if (isDiskFailing === true) return 'disk-failed';
    return skipped.has(name) ? 'skipped' : state;
  };
  return members.map((member) => ({ ...member, condition: conditionOf(member) }));
}

/** Returns the names of the members that this one does not ask for blocks. */
export function skippedBy({ state, cannotReach, gotWrongBytesFrom }: MemberStatus): string[] {
  return state === 'silent' ? [] : [...cannotReach, ...gotWrongBytesFrom];
}
