/**
 * Every two seconds, this site compares its copies with those of each other site. That is how it learns that it was
 * replaced as a home, that it was restored from an old copy, or that it lacks a replica. A site that has just started
 * holds back writes until the other sites have had the chance to tell it such news.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import type { BackgroundJob, JobRules, Round } from '../../../base/jobs/runner.ts';
import { isPlaceholder } from '../../../store/catalog/buckets.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import {
  isReplicated,
  isUnsettled,
  type ReplicatedBucket,
  readersOf,
  sitesOf,
} from '../../../store/catalog/replicated.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { ask, type GroupView } from '../peers.ts';
import { haveSameRoles, takesBack } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { type Copy, readHead, reportProgress } from '../protocol/messages.ts';
import { independentCopy, nameTaken } from '../protocol/problems.ts';
import { acceptOffer } from './accept-offer.ts';
import { ignorePassing } from './agree.ts';
import { askForCopies, copiesAtOnce } from './copies.ts';
import { checkFloor, checkPosition } from './detect-restore.ts';
import { findForgottenDeletion, noteIfDeleted } from './names/deleted-copies.ts';
import { isPaired } from './names/read-names.ts';
import { keepOutsideSet, listOwnNames } from './names/reservations.ts';
import { readNotes, syncNames } from './names/sync.ts';
import { adoptNewerRoles } from './store-roles.ts';

const pauseMs = 2_000;
/** Sites that share very many buckets compare them less often, but only as long as they reach each other. */
const pauseMsPerCopy = 10;
/** The names are sent this often even if they have not changed, because the partner may have been restored. */
const namesPauseMs = 60_000;
const startPauseMs = 250;
/** After this time since its start, a site no longer waits for sites that do not answer. */
const maxStartMs = 10_000;
const pollMs = 20;

export class RoleExchange {
  /** This field is undefined until the group has been read. Once it is true, it stays true. */
  #hasSeenGroup: boolean | undefined;
  readonly #deps: SiteDependencies;
  readonly #startedMs: number;
  readonly #jobs = new Map<string, BackgroundJob>();
  /** The sites that this process has tried to reach, each with whether it has ever answered. */
  readonly #hasAnswered = new Map<string, boolean>();
  #contacts = 0;
  /** The names that the partner has last been told to reserve. */
  #sent: { readonly names: string | undefined; readonly atMs: number } | undefined;

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
    this.#startedMs = deps.context.clock.monotonicMs();
  }

  /** Whether this site has been in no group since the process started, as far as this node knows. */
  get isAlone(): boolean {
    return this.#hasSeenGroup === false;
  }

  /** A replicated bucket proves that this site is in a group, which `run` may learn only a second later. */
  noteReplicatedBucket(): void {
    this.#hasSeenGroup = true;
  }

  /** Starts a job for each other site, and stops the jobs of sites that have left. Calls must not overlap. */
  async run(group: GroupView | undefined): Promise<void> {
    const { runner } = this.#deps;
    this.#hasSeenGroup ||= group !== undefined;
    const wanted = group?.sites.map(({ name }) => name).filter((name) => name !== group.self.name) ?? [];
    const unwanted = [...this.#jobs].filter(([site]) => !wanted.includes(site));
    for (const [site] of unwanted) this.#jobs.delete(site);
    await Promise.all(unwanted.map(([, job]) => job.stop()));
    for (const site of wanted.filter((each) => !this.#jobs.has(each))) {
      let copies = 0;
      const nextPauseMs = () => Math.max(pauseMs, pauseMsPerCopy * copies);
      const rules: JobRules = {
        on: 'every-node',
        withOldCatalog: 'run',
        pauseMs: nextPauseMs,
        retryMs: pauseMs,
        isUrgent: true,
      };
      const round: Round = async (call) => {
        copies = await this.#round(site, call);
      };
      this.#jobs.set(site, runner.group({ subject: { site } }).every('exchange of roles', rules, round));
    }
  }

  /**
   * This count grows whenever `waitForSites` stops waiting for a site. A record from before may lack that site's news.
   */
  get contacts(): number {
    return this.#contacts;
  }

  hasHeardFrom(site: string): boolean {
    return this.#hasAnswered.get(site) === true;
  }

  /**
   * Waits until this process has tried to reach each other site of the bucket, or with `needsAnswers` until each has
   * answered. Resolves with whether it had to wait.
   */
  async waitForSites({ sites }: ReplicatedBucket, { needsAnswers }: { needsAnswers: boolean }, options: CallOptions) {
    const isDone = (site: string) =>
      site === sites.self || (needsAnswers ? this.hasHeardFrom(site) : this.#hasAnswered.has(site));
    let hasWaited = false;
    for (; this.#isStarting && !sitesOf(sites).every(isDone); hasWaited = true)
      await this.#deps.context.clock.sleep(pollMs, options);
    return hasWaited;
  }

  get #isStarting(): boolean {
    return this.#deps.context.clock.monotonicMs() - this.#startedMs < maxStartMs;
  }

  /** Resolves with the number of copies that it has compared. */
  async #round(site: string, options: CallOptions): Promise<number> {
    const deps = this.#deps;
    if (!deps.isCoordinator() && this.hasHeardFrom(site)) return 0;
    for (;;) {
      const buckets = await deps.context.buckets.where(isReplicated, options);
      const shared = buckets.filter(({ sites }) => sitesOf(sites).includes(site));
      const copies = await askForCopies(deps, { site, buckets: shared, listsAll: true }, options);
      if (copies !== undefined && deps.isCoordinator())
        await this.#compareNames(site, shared, copies, options).catch(ignorePassing);
      const compare = (copy: Copy) => compareCopy(deps, site, copy, options).catch(ignorePassing);
      await mapBounded(copies ?? [], copiesAtOnce, compare);
      const hasAnswered = copies !== undefined || this.hasHeardFrom(site);
      if (this.#hasAnswered.get(site) !== hasAnswered) this.#contacts += 1;
      this.#hasAnswered.set(site, hasAnswered);
      if (this.hasHeardFrom(site) || !this.#isStarting) return copies?.length ?? 0;
      await deps.context.clock.sleep(startPauseMs, options);
    }
  }

  /**
   * Exchanges the names if either site may have news. The buckets were read before the copies, so the other site has
   * deleted a bucket that is missing there, or has never had it.
   */
  async #compareNames(
    site: string,
    shared: readonly ReplicatedBucket[],
    copies: readonly Copy[],
    options: CallOptions,
  ) {
    const deps = this.#deps;
    const isPartner = (await deps.readGroup(options))?.partner === site;
    const ids = new Set(copies.map(({ id }) => id));
    const lacking = shared.filter((bucket) => !ids.has(bucket.id) && isPaired(bucket, site));
    const known = new Set(shared.map(({ id }) => id));
    for (const copy of copies) if (isPartner && !known.has(copy.id)) await noteIfDeleted(deps, site, copy, options);
    // After a forced failover, both sites may have gone on alone, and created the same name.
    const theirs = new Set(copies.filter(({ roles }) => roles.home === site).map(({ name }) => name));
    const twins = lacking.filter(({ name, sites }) => theirs.has(name) && sites.isEntering !== true);
    const names = isPartner ? JSON.stringify(await listOwnNames(deps, site, options)) : undefined;
    const nowMs = deps.context.clock.monotonicMs();
    const isDue = isPartner && (names !== this.#sent?.names || nowMs - (this.#sent?.atMs ?? 0) > namesPauseMs);
    const differs = isPartner && lacking.length > 0;
    if (!isDue && !differs && (await readNotes(deps, site, options)).length === 0) return;
    if (!(await syncNames(deps, site, options)) || !isPartner) return;
    this.#sent = { names, atMs: nowMs };
    for (const bucket of twins) await keepOutsideSet(deps, bucket, options).catch(ignorePassing);
  }
}

/**
 * Compares this site's copy with the copy in `site`. It adopts newer roles, creates a replica that is missing here, and
 * checks whether the other site's floor or position reveals that this site was restored.
 */
async function compareCopy(deps: SiteDependencies, site: string, copy: Copy, options: CallOptions): Promise<void> {
  const stored = (await readRecord(deps.context.kv, bucketCodec, bucketKey(copy.name), options))?.record;
  const bucket = stored?.id === copy.id ? await adoptNewerRoles(deps, stored, copy.roles, options) : stored;
  if (bucket?.id !== copy.id || !isReplicated(bucket) || bucket.sites.lineage !== copy.roles.lineage)
    return copy.roles.home === site ? createReplica(deps, { copy, existing: bucket }, options) : undefined;
  if (!haveSameRoles(bucket.sites, copy.roles) || !readersOf(bucket.sites).includes(site)) return;
  await checkFloor(deps, { bucket, site, floor: copy.floor }, options);
  if (copy.applied === undefined) return;
  const head = (await deps.writer.open(bucket.id, options)).head.record;
  await checkPosition(deps, { bucket, head, position: copy.applied }, options);
}

/**
 * Creates a replica that the home's roles list but this site lacks. That happens if this site was rebuilt, was restored
 * from an old copy, or missed the home's offer.
 */
async function createReplica(
  deps: SiteDependencies,
  { copy, existing }: { readonly copy: Copy; readonly existing: BucketRecord | undefined },
  options: CallOptions,
): Promise<void> {
  const { name, id, roles } = copy;
  const self = (await deps.readGroup(options))?.self;
  if (self === undefined || !roles.replicas.includes(self.name) || roles.isDeleting === true) return;
  if (existing !== undefined && isUnsettled(existing)) return;
  if ((await findForgottenDeletion(deps, copy, options)) !== undefined) return;
  const home = { peers: deps.peers, site: roles.home };
  const isTaken = existing !== undefined && !(existing.sites && takesBack(roles, existing.sites));
  if (isTaken && !(await isPlaceholder(deps.context.kv, existing, options))) {
    // Without a report, the home would take this site for unreachable.
    const refusal = existing.id === id ? independentCopy(name, self.name) : nameTaken(name, self.name);
    const problem = `${refusal.message}.`;
    const progress = { isScanning: true, leftVersions: 0, leftBytes: 0, periodMs: pauseMs, problem };
    await ask(home, reportProgress, { name, id, roles, ...progress }, options);
    return;
  }
  const { bucket } = await ask(home, readHead, { name, id, roles, beginsScan: false }, options);
  // The home itself gives the standby a complete copy of a new bucket.
  if (bucket.sites?.isUnconfirmed !== true) await acceptOffer(deps, { bucket, self, from: roles.home }, options);
}
