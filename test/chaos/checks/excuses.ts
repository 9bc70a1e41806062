/** Says to which requests a limit applies after a fault or a command. It does no I/O. */
import { dayMs, hourMs } from '../../../src/base/units.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { FailoverStep } from '../../../src/contracts/admin/failover-service.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../../src/contracts/admin/replication-status.ts';
import type { CommandResult, Host } from '../backends/backend.ts';
import type { BucketPlan } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { earliestShownMs, firstDatedMs, trueTimeOf } from './clocks.ts';
import type { History } from './history.ts';
import { accessKeys, type Excuse } from './limits.ts';

/** The part of the world on which excuses depend. */
export type Scene = {
  readonly history: History;
  readonly deployment: {
    readonly hosts: readonly Pick<Host, 'clockSettings'>[];
    readonly sites: readonly { readonly name: string }[];
    readonly plan: { readonly buckets: readonly Pick<BucketPlan, 'name' | 'sites'>[] };
  };
};

type Report = Pick<StoreStatus, 'replication' | 'group'> | undefined;

/** A server goes on with a command that was interrupted. Its calls to other sites end within this time. */
const unfinishedMs = 30_000;
/** The answer of `status` can be this old when it arrives. */
const statusMs = 8_000;

export function viewOf(status: Report, bucket: string): BucketReplicationStatus | undefined {
  return status?.replication?.find((each) => each.bucket === bucket);
}

/** Remembers what a site says about its copies, because later excuses begin at their watermarks. */
export function noteRoles(scene: Scene, site: string, status: Report): void {
  const { roles, excuses, arrivals, contacts } = scene.history;
  contacts.push({ site, atMs: now(), peers: peersOf(status) });
  const textOf = ({ home, epoch, writers }: BucketReplicationStatus) => JSON.stringify([home, epoch, writers]);
  for (const view of status?.replication ?? []) {
    excuses.push(...excuseNewEpoch(scene, view));
    const last = roles.get(`${view.bucket} ${site}`);
    if (last !== undefined && last.view.home !== view.home && wereClocksDistant(scene))
      excuses.push({ limit: 'distant clocks', bucket: view.bucket, toMs: now() });
    const sinceMs = last !== undefined && textOf(last.view) === textOf(view) ? last.sinceMs : now();
    roles.set(`${view.bucket} ${site}`, { view, atMs: now(), sinceMs });
    const isOnlyWriter = view.home === site && view.writers === undefined && view.hold === undefined;
    const completeMs = isOnlyWriter ? now() - statusMs : deliveredMs(scene, linksAt('to', site, view));
    arrivals.push({ bucket: view.bucket, site, atMs: now(), completeMs });
  }
}

function peersOf(status: Report): string[] {
  const { sites = [], issues = [] } = status?.group ?? {};
  if (issues.some(({ code }) => code === 'site.failed')) return [];
  return sites.filter(({ state }) => state === 'connected').map(({ name }) => name);
}

/**
 * Returns a time before which the revocations of `source` have reached the other sites. Each of them counts, because
 * it may be the only one that stays. A site has copied them once it has been connected for a while.
 */
function revocationsCopiedMs({ history, deployment }: Scene, source: string): number {
  const copiedMs = (site: string) => {
    let connectedUntilMs: number | undefined;
    for (const { atMs, peers } of history.contacts.filter((each) => each.site === site).reverse()) {
      connectedUntilMs = peers.includes(source) ? (connectedUntilMs ?? atMs) : undefined;
      if ((connectedUntilMs ?? atMs) - atMs >= 2 * statusMs) return atMs - statusMs;
    }
    return 0;
  };
  return Math.min(...deployment.sites.filter(({ name }) => name !== source).map(({ name }) => copiedMs(name)));
}

/** A restored site cannot learn again what it had from a site that has been removed. */
function forgetContacts(scene: Scene, { site, copiedMs }: SiteRestore): Excuse[] {
  const { contacts, excuses } = scene.history;
  for (const contact of contacts) if (contact.site === site && contact.atMs > copiedMs) contact.peers = [];
  return excuses
    .filter(({ limit }) => limit === 'unknown revocation')
    .map((excuse) => ({ ...excuse, fromMs: revocationsCopiedMs(scene, excuse.sentTo ?? site) }));
}

function wereClocksDistant({ deployment }: Scene): boolean {
  const errors = deployment.hosts.flatMap(({ clockSettings }) => clockSettings.map(({ aheadMs }) => aheadMs));
  return Math.max(0, ...errors) - Math.min(0, ...errors) >= 35 * 60_000;
}

/** An automatic failover has no command, so the test learns of it from the first site that names a new epoch. */
function excuseNewEpoch({ history, deployment }: Scene, { bucket, epoch, home }: BucketReplicationStatus): Excuse[] {
  const rolesAt = (site: string) => history.roles.get(`${bucket} ${site}`);
  const sites = deployment.sites.map(({ name }) => name);
  if (sites.some((site) => (rolesAt(site)?.view.epoch ?? 0) >= epoch)) return [];
  const fromMs = (rolesAt(home)?.atMs ?? 0) - statusMs;
  const isOver = (status: Report) => (viewOf(status, bucket)?.epoch ?? Infinity) >= epoch;
  return sites
    .filter((site) => site !== home)
    .map((site) => ({
      limit: 'replaced home',
      bucket,
      fromMs,
      seenAt: { site, fromMs },
      until: { site, sinceMs: now(), isOver },
    }));
}

/** Whether the site has decided its ordinary writes itself since that time. */
export function hasBeenWriter({ roles }: History, bucket: string, site: string, sinceMs: number): boolean {
  const last = roles.get(`${bucket} ${site}`);
  return last?.view.writers?.includes(site) === true && last.sinceMs <= sinceMs;
}

/** The true time before which all these links have delivered everything, or 0 if there is none. */
function deliveredMs({ deployment }: Scene, links: readonly LinkStatus[] = []): number {
  const times = links.map(({ watermarkMs = 0 }) => trueTimeOf(deployment.hosts, watermarkMs));
  return times.length === 0 ? 0 : Math.min(...times);
}

export function hasDelivered(scene: Scene, links: readonly LinkStatus[], sinceMs: number): boolean {
  return links.every(({ state }) => state === 'in-sync') && deliveredMs(scene, links) > sinceMs;
}

function linksAt(end: 'from' | 'to', site: string, view: BucketReplicationStatus | undefined): LinkStatus[] {
  return view?.links.filter((link) => link[end] === site) ?? [];
}

function untilCaughtUp(scene: Scene, bucket: string, site: string, sinceMs: number) {
  const isOver = (status: Report) => hasDelivered(scene, linksAt('to', site, viewOf(status, bucket)), sinceMs);
  return { site, sinceMs, isOver };
}

type Command = { readonly startedMs: number; readonly code: CommandResult['code'] };

function settledMs({ code }: Command): number {
  return code === 0 ? now() : now() + unfinishedMs;
}

/**
 * Only the loss that a failover has announced is excused, and in each site only until it has heard of the failover.
 * `before` is the status from before the command.
 */
export function excuseMove(scene: Scene, step: FailoverStep, command: Command, before: Report): Excuse[] {
  const { what, name: bucket, kind, result, takeOver, from, to } = step;
  const isHarmless = result === 'skipped' || kind === 'planned' || (kind === 'none' && result !== 'failed');
  if (what !== 'bucket' || isHarmless || result === 'refused' || takeOver?.isLossless) return [];
  const fromMs = trueTimeOf(scene.deployment.hosts, takeOver?.watermarkMs ?? 0);
  const epoch = viewOf(before, bucket)?.epoch ?? Infinity;
  const isOver = (status: Report) => {
    const view = viewOf(status, bucket);
    return view?.home === to && view.epoch > epoch;
  };
  return scene.deployment.sites.flatMap(({ name: site }): Excuse[] => {
    const hasAnswered = site !== from && takeOver?.silentSites.includes(site) === false;
    const isOnlyForwarded = hasAnswered && from !== to && hasBeenWriter(scene.history, bucket, site, fromMs);
    const loss = { limit: 'forced failover', bucket, fromMs, sentTo: site, isOnlyForwarded } as const;
    if (site === to && result === 'done') return [{ ...loss, toMs: now() }];
    const until = { site, sinceMs: settledMs(command), isOver };
    const seenAt = { site, fromMs: command.startedMs };
    return [
      { ...loss, until },
      { limit: 'unaware of a failover', bucket, fromMs: command.startedMs, seenAt, until },
    ];
  });
}

export type SiteRestore = {
  readonly site: string;
  readonly copiedMs: number;
  /** The site's status just before the copy was made, and just before it is used. */
  readonly before: Report;
  readonly after: Report;
  /** Whether another fault may keep the site from reaching the others when it starts. */
  readonly mayBeCutOff: boolean;
};

/** A site loses the writes that it has decided since the copy and has not passed on. A replica only falls behind. */
export function excuseSiteRestore(scene: Scene, restore: SiteRestore): Excuse[] {
  const { site, copiedMs, before, after, mayBeCutOff } = restore;
  const excuses = scene.deployment.plan.buckets.flatMap(({ name: bucket, sites }): Excuse[] => {
    const [old, last] = [viewOf(before, bucket), viewOf(after, bucket)];
    if (old === undefined && last === undefined && !sites.includes(site)) return [];
    if (sites.length === 1) return [{ limit: 'restored home', bucket, fromMs: copiedMs, toMs: now() }];
    const behind: Excuse = {
      limit: 'restored replica',
      bucket,
      fromMs: old?.home === site && !old.writers ? copiedMs : deliveredMs(scene, linksAt('to', site, old)),
      seenAt: { site, fromMs: now() },
      until: untilCaughtUp(scene, bucket, site, now() + 1_000),
    };
    const isOnlyHome = [old, last].every((view) => view?.home === site && view.writers === undefined);
    return [...(isOnlyHome && !mayBeCutOff ? [] : [behind]), ...excuseForgottenWrites(scene, restore, bucket)];
  });
  excuses.push(...forgetContacts(scene, restore));
  // The other sites have a change of a key "about a second later".
  const isAlone = mayBeCutOff || scene.deployment.sites.length === 1;
  const fromMs = isAlone ? copiedMs : now() - 3_000;
  return [...excuses, { limit: 'forgotten revocation', bucket: accessKeys, sentTo: site, fromMs, toMs: now() }];
}

function excuseForgottenWrites(scene: Scene, restore: SiteRestore, bucket: string): Excuse[] {
  const { history, deployment } = scene;
  const { site, copiedMs, before, after, mayBeCutOff } = restore;
  const [old, last] = [viewOf(before, bucket), viewOf(after, bucket)];
  // While another restored site has not caught up, this one may have had the last copy of what that one has forgotten.
  const unsettled = history.excuses
    .filter((each) => each.bucket === bucket && each.limit === 'restored replica' && each.toMs === undefined)
    .map(({ fromMs = 0 }) => fromMs);
  const wasHome = [old, last].some((view) => view === undefined || view.home === site) || old?.epoch !== last?.epoch;
  const wasWriter = [old, last].some((view) => view?.writers?.includes(site));
  if (unsettled.length === 0 && !wasHome && !wasWriter) return [];
  const passedOnMs = old?.epoch === last?.epoch ? deliveredMs(scene, linksAt('from', site, last)) : 0;
  const fromMs = unsettled.length > 0 ? Math.min(copiedMs, ...unsettled) : Math.max(copiedMs, passedOnMs);
  const isOver = (status: Report) => viewOf(status, bucket)?.hold === 'restored';
  const until = { site, sinceMs: now() + 1_000, isOver };
  return deployment.sites.flatMap(({ name: sentTo }): Excuse[] => {
    const isBystander = sentTo !== site && unsettled.length === 0;
    if (isBystander && !wasHome) return [];
    const scope = { bucket, sentTo, isOnlyForwarded: isBystander && hasBeenWriter(history, bucket, sentTo, fromMs) };
    const lost: Excuse = { limit: 'restored home', ...scope, fromMs, toMs: now() };
    return mayBeCutOff ? [lost, { limit: 'unaware of a restore', ...scope, fromMs: now(), until }] : [lost];
  });
}

/** A site that is removed misses what it had not received yet. As a writer, it keeps what it had not passed on. */
export function excuseRemoval(scene: Scene, site: string, command: Command): Excuse[] {
  const { deployment, history } = scene;
  const replicated = deployment.plan.buckets.filter(({ sites }) => sites.length > 1);
  const excuses = replicated.flatMap(({ name: bucket }): Excuse[] => {
    const view = history.roles.get(`${bucket} ${site}`)?.view;
    const [receivedMs, sentMs] = [
      deliveredMs(scene, linksAt('to', site, view)),
      deliveredMs(scene, linksAt('from', site, view)),
    ];
    const until = untilCaughtUp(scene, bucket, site, settledMs(command));
    const seenAt = { site, fromMs: command.startedMs };
    const copy: Excuse = { limit: 'dropped copy', bucket, fromMs: receivedMs, seenAt, until };
    if (!history.multiPrimary.has(bucket)) return [copy];
    const isOver = ({ dropped = [] }: StoreStatus) => dropped.some((each) => each.bucket === bucket);
    return [copy, { limit: 'dropped writer', bucket, sentTo: site, fromMs: sentMs, until: { ...until, isOver } }];
  });
  const knowsItsGroup = ({ group }: StoreStatus) =>
    group === undefined ||
    group.isRemoved ||
    group.sites.every(({ state }) => ['this-site', 'connected'].includes(state));
  const period = { fromMs: revocationsCopiedMs(scene, site), until: untilFinished(site, knowsItsGroup) };
  return [...excuses, { limit: 'unknown revocation', bucket: accessKeys, sentTo: site, ...period }];
}

/** Returns a time such that the site had applied all earlier deletes for good when its clock showed `shownMs`. */
function appliedBy({ history, deployment }: Scene, bucket: string, site: string, shownMs: number): number {
  const trueMs = firstDatedMs(deployment.hosts, shownMs);
  const arrivals = history.arrivals.filter((each) => each.bucket === bucket && each.site === site);
  const isLocal = deployment.plan.buckets.some(({ name, sites }) => name === bucket && sites.length === 1);
  const completeMs = isLocal ? trueMs : (arrivals.findLast(({ atMs }) => atMs < trueMs)?.completeMs ?? 0);
  // A copy that has gone back in time receives deletes again.
  const setbacks = history.excuses.filter((each) => each.bucket === bucket && each.limit === 'restored replica');
  return Math.min(completeMs, ...setbacks.map(({ fromMs = 0 }) => fromMs));
}

/** The server goes on after an interruption. If it was paused, it begins only when it answers again. */
function untilFinished(site: string, isReady: (status: StoreStatus) => boolean = () => true) {
  let answeredMs: number | undefined;
  const isOver = (status: StoreStatus) => {
    answeredMs = isReady(status) ? (answeredMs ?? now()) : undefined;
    return answeredMs !== undefined && now() > answeredMs + unfinishedMs;
  };
  return { site, sinceMs: Infinity, isOver };
}

/**
 * An undo brings deleted objects back, but not before it has started, only below its prefix, and only if the delete
 * came after `--since`.
 */
export function excuseReturns(scene: Scene, line: string, command: Command & { readonly site: string }): Excuse[] {
  const { deployment } = scene;
  const { startedMs, code, site } = command;
  const isRefused = code === 2;
  if (isRefused || line.includes('--dry-run')) return [];
  const [, named, prefix = ''] = /s3:\/\/([\w-]+)\/?(\S*)/.exec(line) ?? [];
  const end = code === 'interrupted' ? { until: untilFinished(site) } : { toMs: now() };
  const scope = { prefix, seenAt: { fromMs: startedMs }, ...end };
  if (named === undefined) return [];
  const after = (shownMs: number) => ({ bucket: named, fromMs: appliedBy(scene, named, site, shownMs), ...scope });
  const since = /^copyset undo .*--since (\S+)/.exec(line)?.[1];
  if (since === undefined) return [];
  return [{ limit: 'undo', ...after(parseSince(since, earliestShownMs(deployment.hosts, startedMs))) }];
}

function parseSince(text: string, startedMs: number): number {
  const unitMs = { s: 1_000, m: 60_000, h: hourMs, d: dayMs }[text.slice(-1)];
  return unitMs === undefined ? Date.parse(text) : startedMs - Number.parseFloat(text) * unitMs;
}
