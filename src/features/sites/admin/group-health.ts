/** The part of `status` about this site's group and its replicated buckets. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import {
  type BucketReplicationStatus,
  bucketsOf,
  type LinkStatus,
  nameBuckets,
  type UnreplicatedWrites,
} from '../../../contracts/admin/replication-status.ts';
import type { KeptVersions } from '../../../contracts/admin/undo-service.ts';
import type { Report } from '../../../store/admin/feature.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { versionsIn } from '../../../store/catalog/records/version.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { type ConflictCounter, conflictWarnings } from './conflicts.ts';
import type { AdminDependencies } from './dependencies.ts';
import { keyProblems } from './key-problems.ts';
import { judgeLinks } from './link-problems.ts';
import { describeDropped, judgeOutages, noOutages } from './outage-problems.ts';
import { judgePair } from './pair-problems.ts';
import { arbiterProblems, describeUnreplicated, judgeRoles } from './role-problems.ts';

/** Every scrape of the metrics counts the versions again, so it counts only this many in each bucket. */
const maxCounted = 1_000;
/** A site may have lived this much longer than its last answer to a greeting shows. */
const greetingGapMs = 6_000;

export async function groupHealth(
  deps: AdminDependencies,
  conflictCounter: ConflictCounter,
  buckets: readonly BucketRecord[],
  options: CallOptions,
): Promise<Report> {
  await deps.sites.group.probe(options);
  const group = await deps.sites.group.status(options);
  const [replication, unreplicated, { kept, deletedBuckets }, attachments] = await Promise.all([
    deps.sites.replication.status(options).then((statuses) => withoutContact(statuses, group)),
    findUnreplicated(deps.storage.context.kv, buckets, options),
    deps.sites.replication.kept(options),
    deps.sites.attachments.list(options),
  ]);
  const arbiter = deps.arbiter?.status();
  const receivedBytes = Object.fromEntries(deps.sites.replication.receivedBytes());
  const dropped = buckets.flatMap(({ name, sites }) =>
    sites?.dropped ? [{ bucket: name, home: sites.dropped.home }] : [],
  );
  const outages = group === undefined ? noOutages : judgeOutages({ group, replication, attachments });
  const roles = judgeRoles(replication, { self: group?.self, arbiter, outages });
  const links = judgeLinks(replication, { group, outages, nowMs: systemClock.wallMs() });
  const isOfOutage = ({ code, about }: Issue) =>
    code.endsWith('unreachable') && outages.down.includes(about.site ?? '');
  const pair = await judgePair(deps, group, buckets, options);
  const verified = judgeVerifications(replication);
  const conflicts = group === undefined ? [] : await conflictCounter.current(options);
  return {
    fields: {
      group,
      replication,
      arbiter,
      unreplicated,
      dropped,
      receivedBytes,
      kept,
      deletedBuckets,
      conflicts,
      optedOut: pair.optedOut,
    },
    issues: [
      ...outages.issues,
      ...(group === undefined ? [] : await keyProblems(deps, group, replication, options)),
      ...roles.issues,
      ...pair.issues,
      ...(group?.issues ?? []).filter((each) => !isOfOutage(each)),
      // A site that was removed has one next step, which is to leave its group.
      ...(group?.isRemoved === true ? [] : dropped.map(describeDropped)),
      ...links.issues,
      ...verified.issues,
      ...kept.flatMap(describeMassDeletion),
      ...describeUnreplicated(unreplicated),
      ...kept.flatMap(describeGivenUp),
      ...conflictWarnings(conflicts),
    ],
    degradation:
      roles.degradation ??
      links.degradation ??
      pair.degradation ??
      verified.degradation ??
      (dropped.length > 0 ? `${nameBuckets(dropped)} can only be read here` : undefined),
  };
}

/** Reports whether this node can do its part in the group, and reach the other sites and the arbiter. */
export async function ownHealth({ sites, arbiter }: AdminDependencies, options: CallOptions): Promise<Report> {
  const group = await sites.group.status(options);
  const ofArbiter = arbiter?.status();
  return {
    fields: { arbiter: ofArbiter, receivedBytes: Object.fromEntries(sites.replication.receivedBytes()) },
    issues: [...(group?.issues ?? []), ...arbiterProblems(ofArbiter)],
  };
}

/**
 * A link takes a while to notice silence, and one that has never had contact reports that it is scanning. If the group
 * cannot reach its other end, it is unreachable, unless it has had contact since: only one direction may be blocked.
 */
export function withoutContact(replication: readonly BucketReplicationStatus[], group: GroupStatus | undefined) {
  const cutOff = group?.sites.filter(({ state }) => state === 'unreachable') ?? [];
  const correct = (link: LinkStatus): LinkStatus => {
    const site = cutOff.find(({ name }) => name === link.from || name === link.to);
    if (site === undefined) return link;
    const worksOneWay = (link.lastContactMs ?? 0) > (site.lastContactMs ?? 0) + greetingGapMs;
    return worksOneWay ? link : { ...link, state: 'unreachable', problem: undefined, remedy: undefined };
  };
  return replication.map((status) => ({ ...status, links: status.links.map(correct) }));
}

/** Only a rejoin creates buckets that are reserved for the root key. */
async function findUnreplicated(kv: Kv, buckets: readonly BucketRecord[], options: CallOptions) {
  const found: UnreplicatedWrites[] = [];
  for (const { id, name, createdAtMs } of buckets.filter(({ isRootOnly }) => isRootOnly === true)) {
    const { entries, more } = await kv.range({ ...versionsIn(id), limit: maxCounted }, options);
    if (entries.length === 0) continue;
    // The holder's id keeps these copies apart from those of other buckets, and of an earlier failover.
    const date = new Date(createdAtMs).toISOString().slice(0, 10);
    const newBucket = `set-aside-${date}-${id.slice(0, 6)}`;
    found.push({ bucket: name, versions: entries.length, isAll: !more, newBucket });
  }
  return found;
}

function describeMassDeletion({ bucket, massDeletion }: KeptVersions): Issue[] {
  if (massDeletion === undefined) return [];
  const { objects, objectsBefore, prefix, sinceMs } = massDeletion;
  const since = `${new Date(sinceMs).toISOString().slice(0, 19)}Z`;
  // The command must be safe to paste into a shell, so it names only the plain directories of the prefix.
  const plain = /^(?:[\w@%+=:,.-]*\/)*/.exec(prefix)?.[0] ?? '';
  return [
    issue(
      'data.mass_deletion',
      { buckets: [bucket] },
      (offer) =>
        `Bucket ${bucket} has lost ${objects.toLocaleString('en-US')} of its ` +
        `${counted(objectsBefore, 'object')} since ` +
        `${since}. To get them back, run ${offer(sh`copyset undo s3://${bucket}/${plain} --since ${since}`)} in ` +
        `this site. If the deletes were intended, run ${offer(sh`copyset undo s3://${bucket} --accept`)}.`,
    ),
  ];
}

/** Reports deleted versions that were not kept. */
export function describeGivenUp({ bucket, givenUpAtMs }: KeptVersions): Issue[] {
  if (givenUpAtMs === undefined) return [];
  return [
    issue(
      'data.undo_incomplete',
      { buckets: [bucket] },
      `Some deletes in bucket ${bucket} cannot be undone from this site, because a volume was nearly full or the ` +
        'deleted versions exceeded max-log-changes or max-log-bytes. ' +
        `That last happened at ${new Date(givenUpAtMs).toISOString()}.`,
    ),
  ];
}

/** Says what the last verifications between sites have found. */
function judgeVerifications(replication: readonly BucketReplicationStatus[]) {
  const results = replication.flatMap(({ bucket, home, verifications = [] }) =>
    verifications.map((last) => ({ ...last, bucket, sites: `${home} and ${last.replica}` })),
  );
  const bySites = (chosen: typeof results) => [...Map.groupBy(chosen, ({ sites }) => sites)];
  const different = bySites(results.filter(({ differences }) => differences > 0));
  const problems = different.map(([sites, affected]) => {
    const count = affected.reduce((sum, { differences }) => sum + differences, 0);
    return issue(
      'replication.differs',
      { site: affected[0]?.replica, buckets: bucketsOf(affected) },
      (offer, show) =>
        `The last verification found ${counted(count, 'difference')} between sites ${sites} in ` +
        `${nameBuckets(affected)}. ` +
        `${show('copyset site verify')} lists them, and ${offer('copyset site verify --repair')} fixes them.`,
    );
  });
  const warnings = bySites(results.filter(({ isOverdue }) => isOverdue)).map(([sites, affected]) => {
    const reason = affected.find(({ error }) => error !== undefined)?.error?.replace(/\.?$/, '. ') ?? '';
    return issue(
      'replication.unverified',
      { site: affected[0]?.replica, buckets: bucketsOf(affected) },
      (offer) =>
        `The verification of ${nameBuckets(affected)} between sites ${sites} is overdue. ${reason}` +
        `Run ${offer('copyset site verify')}.`,
    );
  });
  return { issues: [...problems, ...warnings], degradation: different.map(([sites]) => `sites ${sites} differ`)[0] };
}
