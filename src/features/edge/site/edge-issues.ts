/** The warnings about edges. An edge has no data of its own, so none of its troubles is a problem for this site. */

import { sh } from '../../../base/shell.ts';
import type { EdgeStatus, MemberStatus } from '../../../contracts/admin/edge-service.ts';
import type { IssueCode } from '../../../contracts/admin/issue-codes.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { maxMembers } from './member-records.ts';
import { printNames } from './pin-status.ts';

const maxExamples = 5;

/** A fleet gets at most one warning for each cause, however many members it has. */
export function warnAboutEdge(edge: EdgeStatus): Issue[] {
  const { name, state, members = [] } = edge;
  if (state !== 'disconnected')
    return [...warnAboutGrants(edge), ...warnAboutDisks(edge), ...warnAboutMembers(name, members)];
  return [
    ...warnAboutGrants(edge),
    issue(
      'edge.disconnected',
      { edge: name },
      (offer) =>
        `Edge ${name} does not call, so it may serve outdated objects. Check its machine and its link. If it is gone ` +
        `or was stolen, run ${offer(sh`copyset edge rm ${name}`)}.`,
    ),
  ];
}

function warnAboutGrants({ name: edge, buckets, deletedBuckets }: EdgeStatus): Issue[] {
  if (deletedBuckets === undefined) return [];
  const remedy =
    buckets.length === 0 ? sh`copyset edge rm ${edge}` : sh`copyset edge set ${edge} --buckets ${buckets.join()}`;
  // No command for a new bucket is offered, because pasting it could give the edge another tenant's data.
  const text = (offer: Offer) =>
    `Bucket ${deletedBuckets.join(', ')} of edge ${edge} was deleted, which can keep a failover from moving the ` +
    `edge. Restore the bucket from a backup, or run ${offer(remedy)}. A new bucket of that name may belong to ` +
    'somebody else, so the edge reads it only if you set its buckets again with --force.';
  return [issue('edge.bucket_deleted', { edge, buckets: deletedBuckets }, text)];
}

function warnAboutDisks({ name: edge, isDiskFailing, members = [] }: EdgeStatus): Issue[] {
  if (isDiskFailing !== true) return [];
  const failing = members.filter((member) => member.state === 'connected' && member.isDiskFailing === true);
  const machines = printNames(failing.map(({ name }) => name)) || 'its machine';
  const text =
    `Edge ${edge} cannot write to the disk of ${machines}, so this site sends more. ` +
    'Repair that disk, or lower --budget there. The warning ends with the next write that succeeds.';
  return [issue('edge.cache_failed', { edge }, text)];
}

function warnAboutMembers(edge: string, members: readonly MemberStatus[]): Issue[] {
  const { connected = [], silent = [] } = Object.groupBy(members, ({ state }) => state);
  const warn = (code: IssueCode, findings: readonly string[], advice: string): Issue[] => {
    if (findings.length === 0) return [];
    const more = findings.length > maxExamples ? `; and ${findings.length - maxExamples} more` : '';
    const text = `In edge ${edge}, ${findings.slice(0, maxExamples).join('; ')}${more}. ${advice}`;
    return [issue(code, { edge }, (_, show) => `${text} ${show('copyset edge ls')} shows all members.`)];
  };
  const addresses = new Map(connected.map(({ name, address }) => [name, address]));
  const complaints = (field: 'cannotReach' | 'gotWrongBytesFrom', verb: string) =>
    connected.flatMap((member) =>
      member[field].flatMap((name) =>
        addresses.has(name) ? `${member.name} ${verb} ${name} at ${addresses.get(name)}` : [],
      ),
    );
  return [
    ...warn(
      'edge.member_silent',
      silent.map(({ name }) => `${name} does not call`),
      'Start such a member again, or check its link. One that is gone leaves the list after ten minutes.',
    ),
    ...warn(
      'edge.member_skipped',
      complaints('cannotReach', 'cannot reach'),
      'So the site sends some blocks more than once, and even pinned models need the site. ' +
        'Open that port between the members, or set --member-address.',
    ),
    ...warn(
      'edge.member_skipped',
      complaints('gotWrongBytesFrom', 'got wrong bytes from'),
      'Those bytes were not served. Check the memory and the disk of the sender, and that it is one of your machines.',
    ),
    ...warn(
      'edge.member_duplicate',
      connected.flatMap(({ name, address, duplicates }) =>
        duplicates.length === 0
          ? []
          : `the machines at ${[address, ...duplicates].sort().join(' and ')} are named ${name}`,
      ),
      'Only one of them can share its cache at a time. Restart each with its own --machine.',
    ),
    ...warn(
      'edge.fleet_full',
      members.length < maxMembers ? [] : [`all ${maxMembers} places for members are taken`],
      'Further machines can read, but share nothing and cannot be warmed. Move some to a second edge.',
    ),
  ];
}
