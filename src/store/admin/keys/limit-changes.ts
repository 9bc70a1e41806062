/** Applies the fields of an admin call to the limits of a team. */
import { CopysetError } from '../../../base/errors.ts';
import type { TeamLimits } from '../../../base/teams/team.ts';
import type { LimitChange } from '../../../contracts/admin/teams.ts';

export function changesLimits({ maxRequests, maxReadBytes, maxWriteBytes }: LimitChange): boolean {
  return (maxRequests ?? maxReadBytes ?? maxWriteBytes) !== undefined;
}

/** Returns undefined if no limit remains. */
export function changedLimits(old: TeamLimits | undefined, change: LimitChange): TeamLimits | undefined {
  const limits = {
    requests: (change.maxRequests ?? old?.requests) || undefined,
    readBytes: (change.maxReadBytes ?? old?.readBytes) || undefined,
    writeBytes: (change.maxWriteBytes ?? old?.writeBytes) || undefined,
  };
  return Object.values(limits).some((rate) => rate !== undefined) ? limits : undefined;
}

export function refuseLimitsOfChild(parent: string | undefined, change: LimitChange): void {
  if (parent === undefined || !changesLimits(change)) return;
  const problem = `A key that is created under ${parent} shares the limits of its topmost parent`;
  throw new CopysetError('request.invalid', `${problem}. Set them there; \`copyset key ls\` shows the parents`);
}
