/** The faults of the simulation. Each ends by itself, except for its consequences. */
import { pick, type Random } from '../../../src/base/random.ts';
import type { Network } from '../sites/network.ts';
import { type Group, siteNames } from './group.ts';
import type { Operator } from './operator.ts';
import type { Settings } from './settings.ts';

type Fault = () => Promise<unknown>;

export const maxClockErrorMs = 5 * 60_000;

export class Faults {
  readonly #group: Group;
  readonly #operator: Operator;
  readonly #settings: Settings;
  readonly #random: Random;
  readonly #network: Network;
  readonly #down = new Set<string>();
  readonly #backups = new Map<string, () => Promise<void>>();

  constructor(group: Group, operator: Operator, settings: Settings) {
    this.#group = group;
    this.#operator = operator;
    this.#settings = settings;
    this.#random = group.world.random;
    this.#network = group.world.network;
  }

  /** One of these may also strike in the middle of an operator's command. */
  readonly #outages: Readonly<Record<string, Fault>> = {
    partition: () => this.#during(this.#network.isolated, [this.#anySite()], () => this.#pause()),
    'cut between two sites': () => {
      const [one, other] = this.#anyPair();
      return this.#during(this.#network.blockedCalls, [`${one}>${other}`, `${other}>${one}`], () => this.#pause());
    },
    'one-way cut': () => this.#during(this.#network.blockedCalls, [this.#anyPair().join('>')], () => this.#pause()),
    'lost answers': () => this.#during(this.#network.lostAnswers, [this.#anyPair().join('>')], () => this.#pause()),
    'bad network': async () => {
      const { strayRate } = this.#settings;
      Object.assign(this.#network, { breakRate: 0.1, duplicateRate: 0.2, lateRate: 0.15 });
      await this.#pause();
      Object.assign(this.#network, { breakRate: 0, duplicateRate: strayRate, lateRate: strayRate });
    },
    'slow catalog': async () => {
      const site = this.#group.world.site(this.#anySite());
      site.maxCatalogDelayMs = pick(this.#random, [500, 3_000]);
      await this.#pause();
      site.maxCatalogDelayMs = this.#settings.maxCatalogDelayMs;
    },
    'slow link': async () => {
      this.#network.bytesPerSecond = 100;
      await this.#pause(20_000);
      this.#network.bytesPerSecond = Number.POSITIVE_INFINITY;
    },
    crash: () => this.#whileDown(this.#anySite(), () => this.#pause()),
  };

  /** These faults must lose nothing that was acknowledged. */
  readonly #gentle: Readonly<Record<string, Fault>> = {
    ...this.#outages,
    'lost change log': () => {
      const site = this.#group.world.site(this.#anySite());
      return this.#whileDown(site.name, async () => site.disks.file.trim(site.disks.file.status.revision));
    },
    'clock jump': async () => {
      const site = this.#group.world.site(this.#anySite());
      this.#group.hasClockJumped = true;
      site.clockErrorMs += this.#random.integer(2 * maxClockErrorMs) - maxClockErrorMs;
    },
    'change of the mode': () => {
      this.#operator.isMultiPrimary = !this.#operator.isMultiPrimary;
      return this.#disturbed(() => this.#operator.replicate());
    },
    'planned move': () => this.#disturbed(() => this.#operator.takeOver(this.#anyReplica(), { force: false })),
    'careless operator': () => this.#disturbed(() => this.#blunder()),
    'careless operator without the home': () => this.#withoutHome(() => this.#blunder()),
    'two planned moves': () =>
      Promise.all(this.#anyPair().map((site) => this.#later(() => this.#operator.takeOver(site, { force: false })))),
  };

  readonly #withStandby: Readonly<Record<string, Fault>> = {
    'lost home': () => this.#withoutHome(() => this.#group.world.clock.sleep(5_000 + this.#random.integer(6_000))),
    'lost arbiter': () =>
      this.#disturbed(() => this.#during(this.#group.withoutArbiter, siteNames, () => this.#pause())),
    'suspended standby': () => this.#disturbed(() => this.#operator.suspendStandby()),
    'new standby': () => this.#disturbed(() => this.#operator.replicate(this.#anyReplica())),
  };

  readonly #rough: Readonly<Record<string, Fault>> = {
    'forced failover': () => this.#withoutHome(() => this.#force(this.#anyReplica())),
    'forced failover during an outage': () => this.#disturbed(() => this.#force(this.#anySite())),
    'two forced failovers': () => {
      const cut = pick(this.#random, [[this.#group.home], siteNames]);
      const maxDelayMs = pick(this.#random, [100, 2_000]);
      const force = () => Promise.all(this.#replicas().map((site) => this.#force(site, maxDelayMs)));
      return this.#during(this.#network.isolated, cut, force);
    },
    'restored site': () => this.#restore(this.#anySite(), { isCutOff: false }),
    'restored site that is cut off': () => this.#restore(this.#anySite(), { isCutOff: true }),
    'site removed by force': async () => {
      const [site, at] = this.#anyPair();
      await this.#disturbed(() => this.#operator.remove(site, { at, force: true }));
      await this.#pause();
    },
    'home that is failed over and removed': () => {
      const [{ home }, at] = [this.#group, this.#anyReplica()];
      return this.#withoutHome(() => this.#force(at).then(() => this.#operator.remove(home, { at, force: true })));
    },
    'dropped site': async () => {
      const removed = this.#anyReplica();
      this.#operator.sites = siteNames.filter((site) => site !== removed);
      await this.#disturbed(() => this.#operator.replicate());
      await this.#pause();
      await this.addSites();
    },
  };

  /** Strikes with one fault, or with two that overlap. */
  async strike(): Promise<void> {
    const { hasStandby, isRough } = this.#settings;
    const kinds = [this.#gentle, ...(hasStandby ? [this.#withStandby] : []), ...(isRough ? [this.#rough] : [])];
    this.#network.isBlackHole = this.#random.float() < 0.3;
    const second = async () => {
      await this.#pause(3_000);
      await this.#strike(pick(this.#random, kinds));
    };
    await Promise.all([this.#strike(pick(this.#random, kinds)), this.#random.float() < 0.3 ? second() : undefined]);
  }

  async addSites(): Promise<void> {
    this.#operator.sites = siteNames;
    await this.#operator.repairGroup();
    await this.#operator.replicate();
  }

  async #blunder(): Promise<void> {
    for (let left = 1 + this.#random.integer(5); left > 0; left--) {
      await this.#operator.blunder(this.#anySite());
      await this.#pause(2_000);
    }
  }

  /** Takes a snapshot of a site, which a later fault may restore. */
  async backUp(site = this.#anySite()): Promise<void> {
    if (this.#group.rolesIn(site) !== undefined) this.#backups.set(site, await this.#group.backUp(site));
  }

  async #strike(faults: Readonly<Record<string, Fault>>): Promise<void> {
    const [name, fault] = pick(this.#random, Object.entries(faults));
    this.#group.world.trace(`fault: ${name}${this.#network.isBlackHole ? ' (black holes)' : ''}`);
    this.#group.tally.happened(name, '');
    await fault();
    this.#group.world.trace(`end of the fault: ${name}`);
  }

  /** Most of the time, an outage begins shortly before the work, during it, or just after a change of the roles. */
  async #disturbed(work: Fault): Promise<void> {
    const outage = () => this.#strike(this.#outages);
    const moments = [async () => undefined, () => this.#later(outage), () => this.#atNewRoles().then(outage)];
    await Promise.all([pick(this.#random, moments)(), this.#later(work)]);
  }

  /** Resolves when some site has just stored new roles, or after three seconds. */
  #atNewRoles(): Promise<void> {
    const wait = async () => {
      do await this.#group.nextMoment();
      while (this.#random.float() < 0.5);
    };
    return Promise.race([wait(), this.#group.world.clock.sleep(3_000)]);
  }

  async #force(site: string, maxDelayMs = 2_000): Promise<void> {
    await this.#pause(maxDelayMs);
    await this.#operator.takeOver(site, { force: true });
    await this.#pause(2_000);
  }

  /** The home crashes, or it stays alive and keeps serving its own clients. */
  #withoutHome(work: Fault): Promise<unknown> {
    const { home, withoutArbiter } = this.#group;
    if (this.#random.float() < 0.4) return this.#whileDown(home, work);
    return this.#during(this.#network.isolated, [home], () => this.#during(withoutArbiter, [home], work));
  }

  /** A site that reaches no other one cannot notice the restore. After ten seconds it decides conditions again. */
  async #restore(site: string, { isCutOff }: { readonly isCutOff: boolean }): Promise<void> {
    if (!this.#backups.has(site)) {
      await this.backUp(site);
      await this.#pause();
    }
    const restore = this.#backups.get(site);
    if (restore === undefined) return;
    await this.#during(this.#network.isolated, isCutOff ? [site] : [], async () => {
      await this.#whileDown(site, restore);
      await this.#group.world.clock.sleep(isCutOff ? pick(this.#random, [1_000, 3_000, 12_000]) : 0);
    });
  }

  async #whileDown(name: string, work: Fault): Promise<void> {
    const { world } = this.#group;
    while (this.#down.has(name)) await world.clock.sleep(100);
    this.#down.add(name);
    world.trace(`${name} crashes`);
    world.site(name).crash();
    // Calls that the site had begun end within this time.
    await world.clock.sleep(1);
    await work();
    world.trace(`${name} starts`);
    await world.site(name).start();
    this.#down.delete(name);
    this.#group.announceMoment();
  }

  async #during(set: Set<string>, entries: readonly string[], work: Fault): Promise<void> {
    if (entries.length > 0) this.#group.world.trace(`cut off: ${entries.join(', ')}`);
    for (const entry of entries) set.add(entry);
    await work();
    for (const entry of entries) set.delete(entry);
  }

  async #later(work: Fault): Promise<void> {
    await this.#pause(pick(this.#random, [50, 500]));
    await work();
  }

  #pause(maxMs = pick(this.#random, [1_500, 4_000, 8_000])): Promise<void> {
    return this.#group.world.clock.sleep(this.#random.integer(maxMs));
  }

  #replicas(): string[] {
    return siteNames.filter((site) => site !== this.#group.home);
  }

  #anySite(): string {
    return pick(this.#random, siteNames);
  }

  #anyReplica(): string {
    return pick(this.#random, this.#replicas());
  }

  #anyPair(): [string, string] {
    const one = this.#anySite();
    const others = siteNames.filter((site) => site !== one);
    return [one, pick(this.#random, others)];
  }
}
