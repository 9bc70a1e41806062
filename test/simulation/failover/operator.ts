/** The operator of the simulated group. It runs commands, and does what the status says. */

import type { CallOptions } from '../../../src/base/async/abort.ts';
import { isCopysetError, needsForce, throwIfBug, toCopysetError } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import type { TakeOver } from '../../../src/contracts/admin/replication-status.ts';
import type { Replication, RoleChange } from '../../../src/features/sites/replication.ts';
import { bucket } from '../sites/world.ts';
import { type Group, siteNames } from './group.ts';
import type { Settings } from './settings.ts';

export class Operator {
  /** The sites that should have the bucket, and whether all of them should write. */
  sites: readonly string[];
  isMultiPrimary: boolean;
  readonly #group: Group;
  readonly #settings: Settings;
  /** The lineage of a replication that the operator is ending in all sites, because none has a complete copy. */
  #abandoned: string | undefined;

  constructor(group: Group, settings: Settings) {
    this.#group = group;
    this.#settings = settings;
    this.sites = settings.addsSiteLate ? ['a', 'b'] : siteNames;
    this.isMultiPrimary = settings.isMultiPrimary;
  }

  /** Makes the roles what they should be. `standby` replaces the one that the bucket has. */
  replicate(standby?: string): Promise<boolean> {
    const { home } = this.#group;
    const { hasStandby, failsOverAutomatically, readsLatest } = this.#settings;
    const { isMultiPrimary } = this;
    const others = this.sites.filter((site) => site !== home);
    const candidates = [standby, this.#group.rolesIn(home)?.standby?.site, ...others];
    const chosen = hasStandby && !isMultiPrimary ? candidates.find((site) => others.includes(site ?? '')) : undefined;
    const change: RoleChange = {
      sites: [home, ...others],
      isMultiPrimary,
      readsLatest,
      standby: chosen ?? null,
      failsOverAutomatically: failsOverAutomatically && chosen !== undefined,
    };
    return this.#changeRoles(home, change);
  }

  /**
   * The operator reads what a refused change would lose. Giving up the standby is always accepted, because the change
   * asks for that. Everything else is accepted only in seeds that may lose writes, or to take back an independent
   * bucket.
   */
  #changeRoles(site: string, change: RoleChange): Promise<boolean> {
    const { ledger } = this.#group;
    return this.#run(site, `replicate ${JSON.stringify(change)}`, async (node, call) => {
      try {
        await node.replicate(bucket, change, call);
      } catch (error) {
        if (!isCopysetError(error, 'precondition_failed') || !error.message.includes('--force')) throw error;
        const losesWrites = /never arrive|both sites would accept/.test(error.message);
        if (losesWrites && !this.#settings.isRough) throw error;
        this.#group.world.trace(`${site}$ replicate --force, because: ${error.message}`);
        ledger.wasChangeForced = true;
        await node.replicate(bucket, change, { ...call, force: true });
      }
    });
  }

  /** Does what `copyset failover --from` does for a bucket whose standby is down. */
  suspendStandby(): Promise<boolean> {
    this.#group.ledger.wasChangeForced = true;
    return this.#run(this.#group.home, 'suspend the standby', (node, call) =>
      node.replicate(bucket, { suspendsStandby: true }, { ...call, force: true }),
    );
  }

  /** Runs `site rm` in the site `at`. If both are the same site, that is `site leave`. */
  remove(site: string, { at, force }: { readonly at: string; readonly force: boolean }): Promise<boolean> {
    const { membership, ledger, tally } = this.#group;
    return this.#run(at, `site rm ${site}${force ? ' --force' : ''}`, async (node, call) => {
      const losses = force ? [] : await node.lossesWithout(site, call);
      if (losses.length > 0) throw needsForce(losses);
      if (!siteNames.every((each) => membership.has(each)) || !membership.isCurrent(at)) return;
      ledger.wasChangeForced ||= force;
      membership.remove(site, { at, force });
      tally.operated('site rm');
    });
  }

  /** Runs any command without `--force` in any site, whether or not it makes sense there. */
  blunder(site: string): Promise<boolean> {
    const { random } = this.#group.world;
    const other = pick(random, siteNames);
    const change = (roles: RoleChange) => () =>
      this.#run(site, `replicate ${JSON.stringify(roles)}`, (node, call) => node.replicate(bucket, roles, call));
    const commands = [
      change({ sites: [site, other] }),
      change({ standby: null }),
      change({ standby: null, isMultiPrimary: true }),
      () => this.#stop(site, { force: false }),
      () => this.remove(other, { at: site, force: false }),
      () => this.remove(this.#group.home, { at: site, force: false }),
      () => this.takeOver(site, { force: false }),
      () => this.#run(site, 'rejoin', (node, call) => node.rejoin(bucket, call)),
    ];
    return pick(random, commands)();
  }

  takeOver(site: string, { force }: { readonly force: boolean }): Promise<boolean> {
    const { ledger } = this.#group;
    ledger.wasForced ||= force;
    return this.#run(site, force ? 'failover --force' : 'failover', async (node, call) => {
      const isFirstRisk = !ledger.risks.mayLoseWrites;
      const report = await node.takeOver(bucket, { ...call, force, abortsUploads: true });
      if (isFirstRisk) this.#checkWatermark(report);
      return report;
    });
  }

  /** A forced failover claims that the new home has what the old one acknowledged before the watermark. */
  #checkWatermark({ from, to, watermarkMs = 0 }: TakeOver): void {
    const group = this.#group;
    if (group.hasClockJumped || group.home !== to) return;
    for (const { name, writer } of group.ledger.missing(from, to))
      if ((writer.acknowledgedMs ?? 0) < watermarkMs) group.fail(`${name} is lost before the watermark of a failover`);
  }

  /** Reads the status of the site, and follows its advice. */
  async attend(site: string): Promise<void> {
    const group = this.#group;
    const status = await group.status(site);
    const lineage = group.rolesIn(site)?.lineage;
    if (status !== undefined && lineage !== undefined && lineage === this.#abandoned)
      return void (await this.#stop(site, { force: true }));
    if (status?.hold === 'restored') {
      const isIncomplete = (each: string) => group.rolesIn(each)?.isIncomplete === true;
      const isDone = await this.takeOver(pick(group.world.random, status.sites), { force: true });
      if (!isDone && status.sites.every(isIncomplete)) this.#abandoned = lineage;
      return;
    }
    const stopped = status?.links.find(({ to, state }) => to === site && state === 'stopped');
    if (stopped === undefined) return;
    const { maxLogChanges, keepTombstonesMs } = this.#settings.limits;
    // A site that is too far behind misses tombstones.
    const mayMissTombstones = maxLogChanges < 1_000 && keepTombstonesMs === 0;
    const { risks } = group.ledger;
    // Sites refuse each other's calls until both know the same list of sites.
    const isRefused = stopped.problem?.includes('does not accept') === true;
    if (!mayMissTombstones && !isRefused && !risks.mayLoseWrites && !risks.hadDroppedCopy)
      group.fail(`a link has stopped without a cause: ${stopped.problem}`);
    if (stopped.problem?.includes('copyset bucket rejoin') !== true) return;
    if (await this.#run(site, 'rejoin', (node, call) => node.rejoin(bucket, call))) group.tally.operated('rejoin');
  }

  /**
   * With force, this follows the advice of a failover that finds no complete copy. `replicate` reconnects the sites.
   */
  async #stop(site: string, { force }: { readonly force: boolean }): Promise<boolean> {
    const { ledger, tally } = this.#group;
    ledger.stops.add(site);
    if (force) ledger.forcedStops.add(site);
    const stop = (node: Replication, call: CallOptions) => node.stopReplicating(bucket, { ...call, force });
    const isDone = await this.#run(site, `replicate --stop${force ? ' --force' : ''}`, stop);
    if (isDone) tally.operated('stop');
    return isDone;
  }

  /** Lets removed sites join again, and finds a new home if the old one has left. The sites are added afterwards. */
  async repairGroup(): Promise<void> {
    const group = this.#group;
    for (const site of siteNames) group.membership.admit(site);
    const { home } = group;
    const replicas = siteNames.filter((site) => group.rolesIn(site)?.home === home && site !== home);
    const isHomeGone = (site: string) => group.rolesIn(site)?.lineage !== group.rolesIn(home)?.lineage;
    const orphans = replicas.filter(isHomeGone);
    for (const site of orphans) {
      if (await this.takeOver(site, { force: true })) return;
      if (orphans.every((each) => group.rolesIn(each)?.isIncomplete === true)) await this.#stop(site, { force: true });
    }
    if (group.rolesIn(home)?.dropped !== undefined && orphans.length === 0) await this.#stop(home, { force: true });
  }

  /** Resolves with whether the command has succeeded. The operator interrupts one that takes too long. */
  async #run(site: string, command: string, work: (node: Replication, call: CallOptions) => Promise<unknown>) {
    const { world } = this.#group;
    world.trace(`${site}$ ${command}`);
    try {
      const result = await this.#group.call(site, work, 15_000);
      world.trace(`${site}$ ${command.split(' ')[0]}: done ${JSON.stringify(result) ?? ''}`);
      return true;
    } catch (error) {
      throwIfBug(error);
      world.trace(`${site}$ ${command.split(' ')[0]}: ${toCopysetError(error).message}`);
      return false;
    }
  }
}
