/** The operator of the simulated group. It runs commands, and does what the status says. */
import type { TakeOver } from '../../../src/admin/replication-status.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import { throwIfBug, toCopysetError } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import type { Replication, RoleChange } from '../../../src/site/replication.ts';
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
    // Force takes back a site that has an independent copy. Only a risky fault makes such a copy.
    const force = this.#group.ledger.risks.hadRemovedSite;
    const what = `replicate ${JSON.stringify({ ...change, force })}`;
    return this.#run(home, what, (node, call) => node.replicate(bucket, change, { ...call, force }));
  }

  takeOver(site: string, { force }: { readonly force: boolean }): Promise<boolean> {
    const { ledger } = this.#group;
    ledger.wasForced ||= force;
    return this.#run(site, force ? 'failover --force' : 'failover', async (node, call) => {
      const isFirstRisk = ledger.risks.isEmpty;
      const report = await node.takeOver(bucket, { ...call, force });
      if (isFirstRisk) this.#checkWatermark(report);
      return report;
    });
  }

  /** A forced failover claims that the new home has what the old one acknowledged before the watermark. */
  #checkWatermark({ from, to, watermarkMs = 0 }: TakeOver): void {
    const group = this.#group;
    if (group.hasClockJumped || group.home !== to || group.ledger.risks.hadRemovedSite) return;
    for (const { name, writer } of group.ledger.missing(from, to))
      if ((writer.acknowledgedMs ?? 0) < watermarkMs) group.fail(`${name} is lost before the watermark of a failover`);
  }

  /** Reads the status of the site, and follows its advice. */
  async attend(site: string): Promise<void> {
    const group = this.#group;
    const status = await group.status(site);
    const lineage = group.rolesIn(site)?.lineage;
    if (status !== undefined && lineage !== undefined && lineage === this.#abandoned) return await this.#stop(site);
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
    if (!mayMissTombstones && risks.isEmpty) group.fail(`a link has stopped without a cause: ${stopped.problem}`);
    if (stopped.problem?.includes('copyset bucket rejoin') !== true) return;
    if (await this.#run(site, 'rejoin', (node, call) => node.rejoin(bucket, call))) group.tally.operated('rejoin');
  }

  /** Follows the advice of a failover that finds no complete copy. `replicate` later connects the sites again. */
  async #stop(site: string): Promise<void> {
    this.#group.ledger.risks.hadRemovedSite = true;
    const stop = (node: Replication, call: CallOptions) => node.stopReplicating(bucket, { ...call, force: true });
    if (await this.#run(site, 'replicate --stop --force', stop)) this.#group.tally.operated('stop');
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
