/** Decides which steps a failover or a failback has, and which site carries out each. It does no I/O. */

import { cmd } from '../../../../base/shell.ts';
import { orRun } from '../../../../contracts/admin/advice.ts';
import type { FailoverStep } from '../../../../contracts/admin/failover-service.ts';
import type { GroupStatus } from '../../../../contracts/admin/group-service.ts';
import { sitesOf } from '../../../../store/catalog/replicated.ts';
import type { Attachment } from '../../group/attachments/attachments.ts';
import { releasesLostStandby } from '../../protocol/core/change-roles.ts';
import type { GroupSurvey, SurveyedBucket } from '../../replication.ts';

export type Situation = GroupSurvey & {
  readonly group: Pick<GroupStatus, 'self' | 'home' | 'formerHome' | 'sites' | 'activeSite' | 'formerActiveSite'>;
  readonly attachments: readonly Attachment[];
  /** The buckets whose replica in this site has stopped, and needs a rejoin. */
  readonly diverged: readonly string[];
  /** The buckets whose forced failover to this site was interrupted. */
  readonly interrupted: readonly string[];
};

const planned = { kind: 'planned', result: 'previewed' } as const;

/**
 * Returns the steps that move everything away from the site `from`. What each step may lose is added later, by its
 * preview.
 */
export function planFailover(situation: Situation, from: string): FailoverStep[] {
  const { group, buckets, attachments, answering, interrupted } = situation;
  const kind = answering.has(from) ? 'planned' : 'forced';
  const here = { ...planned, from, to: group.self };
  const owned = attachments.filter(({ site }) => site === from);
  return [
    ...buckets.flatMap((bucket) => stepsWithout(from, bucket, situation)),
    ...interrupted.map((name): FailoverStep => ({ ...here, what: 'bucket', name })),
    ...(group.activeSite === from ? [{ ...here, what: 'pair', name: '', kind } as const] : []),
    ...(group.home === from ? [{ ...here, what: 'group', name: '' } as const] : []),
    ...owned.map(({ kind: what, name }): FailoverStep => ({ ...here, what, name, kind })),
  ];
}

/** Returns the step that the bucket needs to work without the site `from`, or an empty list. */
function stepsWithout(from: string, bucket: SurveyedBucket, { group, answering }: Situation): FailoverStep[] {
  const { name, roles, copies } = bucket;
  const { home, standby, writers } = roles;
  const isSilent = !answering.has(from);
  const others = sitesOf(roles).filter((site) => site !== from && copies.has(site));
  const to = others.includes(group.self) ? group.self : (others.find((site) => site === standby?.site) ?? others[0]);
  if (to === undefined) return [];
  const step = { ...planned, what: 'bucket', name, from, to } as const;
  // The writes of a site that has left the group will never merge, so nothing is gained by waiting for it.
  const mayReturn = isSilent && group.sites.some((site) => site.name === from);
  if (mayReturn && writers?.some(({ site }) => site === from) === true) {
    const reason = whyWritersStay(bucket, { from, to });
    return reason === undefined ? [] : [{ ...step, kind: 'none', result: 'skipped', reason }];
  }
  const waitsForIt = standby?.site === from && standby.state !== 'behind';
  if (waitsForIt && (isSilent || standby.state === 'arming'))
    return [{ ...step, what: 'standby', to: home, kind: 'forced' }];
  // A standby that is up to date would get ready again at once, so it can be suspended only after it has stopped.
  const becomesStandby = home === from && standby?.site === to && copies.get(from) === 'writing';
  const reason =
    `Site ${from} ${becomesStandby ? 'becomes' : 'is'} its standby, so writes fail while that site is down. If you ` +
    'stop it, repeat the failover, and force it.';
  const note = { ...step, what: 'standby', kind: 'none', result: 'skipped', reason } as const;
  const wouldFail = (waitsForIt || becomesStandby) && !releasesLostStandby(roles);
  return [...(home === from ? [step] : []), ...(wouldFail ? [note] : [])];
}

/** Says what fails in a multi-primary bucket while a writer is down. Returns undefined if nothing does. */
function whyWritersStay({ name, roles }: SurveyedBucket, { from, to }: Pick<FailoverStep, 'from' | 'to'>) {
  const start = `It is multi-primary, so it accepts ordinary writes, and those of site ${from} merge when it is back.`;
  if (roles.home === from)
    return (
      `${start} Until then, ${roles.readsLatest === true ? 'reads, ' : ''}conditional writes, locks and changes of ` +
      `settings fail. If they cannot wait, force a failover of this bucket in site ${to} ` +
      `${orRun(cmd`copyset failover ${name} --force`)}, which sets the unreplicated writes of site ${from} aside.`
    );
  if (roles.readsLatest !== true) return undefined;
  return (
    `${start} Until then, reads fail, because they must see the latest write. If they may miss writes, run ` +
    `${cmd`copyset bucket replicate ${name} --reads local --force`} in site ${roles.home}.`
  );
}

/** Returns the steps that bring this site back. With `stay`, each move is replaced with a step of the kind `none`. */
export function planFailback(situation: Situation, { stay }: { readonly stay: boolean }): FailoverStep[] {
  const { group, buckets, attachments, diverged } = situation;
  const { self } = group;
  const wasHome = ({ roles }: SurveyedBucket) => roles.former?.home === self && roles.home !== self;
  // A former home that has just returned may not have found its unreplicated writes yet.
  const mustRejoin = (bucket: SurveyedBucket) =>
    bucket.copies.get(self) === 'incomplete' && (wasHome(bucket) || diverged.includes(bucket.name));
  // A site that was rebuilt or restored is still the home of the buckets that no failover has moved. Another site takes
  // those first, because this one can get a copy only as a replica.
  const rescues = buckets
    .filter(({ roles, copies }) => roles.home === self && (copies.get(self) ?? 'restored') === 'restored')
    .flatMap(({ name, copies }): FailoverStep[] => {
      const [to] = [...copies.keys()].filter((site) => site !== self).sort();
      return to === undefined ? [] : [{ ...planned, what: 'bucket', name, from: self, to, kind: 'forced' }];
    });
  const move = (what: FailoverStep['what'], name: string, from: string): FailoverStep =>
    stay ? { ...planned, what, name, from, to: from, kind: 'none' } : { ...planned, what, name, from, to: self };
  return [
    ...rescues,
    ...buckets
      .filter(mustRejoin)
      .map(({ name, roles }): FailoverStep => ({ ...planned, what: 'rejoin', name, from: roles.home, to: self })),
    // A restored home may have accepted writes before it noticed its restore.
    ...rescues
      .filter(({ name }) => buckets.some((bucket) => bucket.name === name && bucket.copies.get(self) === 'restored'))
      .map(({ name, to }): FailoverStep => ({ ...planned, what: 'rejoin', name, from: to, to: self })),
    ...buckets.filter(wasHome).map(({ name, roles }) => move('bucket', name, roles.home)),
    ...rescues.map(({ name, to }) => move('bucket', name, to)),
    ...(group.formerActiveSite === self ? [move('pair', '', group.activeSite ?? '')] : []),
    ...(group.formerHome === self ? [move('group', '', group.home)] : []),
    ...attachments
      .filter(({ formerSite }) => formerSite === self)
      .map(({ kind, name, site }) => move(kind, name, site)),
  ];
}
