/** The faults of the simulation, one after the other. Each ends by itself, except for its consequences. */
import { present } from '../../../src/base/assert.ts';
import { isCopysetError, throwIfBug } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import { blankMemory, type ReplicaMemory } from './history.ts';
import { type Disks, emptyDisks, type Running, type SimSite } from './site.ts';
import { bucket, type World } from './world.ts';

type Backup = { readonly disks: Disks; readonly memory: ReplicaMemory };

export class Faults {
  /** When each replica last lost its data. The home cannot know of that before their next contact. */
  readonly forgotMs = new Map<string, number>();
  /** Whether anything has happened after which a link may ask for a rejoin. */
  mayDiverge = false;
  /** After a restore of the home, times no longer identify its states. */
  wasHomeRestored = false;
  readonly #world: World;
  readonly #backups = new Map<string, Backup>();
  #nextNumber = 10;

  constructor(world: World) {
    this.#world = world;
  }

  readonly all: Readonly<Record<string, () => Promise<void>>> = {
    partition: async () => {
      const { name } = this.#anySite();
      this.#world.network.isolated.add(name);
      await this.#pause(12_000);
      this.#world.network.isolated.delete(name);
    },
    'broken connections': () => this.#disturb('breakRate', 0.25),
    'changed bytes': () => this.#disturb('flipRate', 0.3),
    crash: () => this.#whileDown(this.#anySite(), () => this.#pause(6_000)),
    'full disks': async () => {
      const { home } = this.#world;
      home.isSpaceNeeded = true;
      await this.#whileDown(this.#anyReplica(), () => this.#world.clock.sleep(33_000));
      home.isSpaceNeeded = false;
    },
    'lost change log': () =>
      this.#whileDown(this.#world.home, async ({ disks: { file } }) => file.trim(file.status.revision)),
    'restored replica': () => this.#restore(this.#anyReplica()),
    'restored home': () => this.#restore(this.#world.home),
    'rebuilt replica': () =>
      this.#whileDown(this.#anyReplica(), async (site) => {
        site.number = this.#nextNumber++;
        this.#backups.delete(site.name);
        this.#replaceDisks(site, { disks: emptyDisks(), memory: blankMemory });
      }),
    'removed replica': async () => {
      const { home, replicas, random, history } = this.#world;
      this.mayDiverge = true;
      const kept = pick(random, [[], [this.#anyReplica().name]]);
      // A stop at a restored home splits the bucket, and the replicas then rightly refuse to give up their copies.
      if (kept.length === 0 && history.stateOf(home).bucket?.sites?.hold === 'restored') return;
      await this.#world
        .inSite(home, ({ nodes }) => {
          const node = present(nodes[0], 'a node');
          const force = { force: true };
          return kept.length === 0
            ? node.stopReplicating(bucket, force)
            : node.replicate(bucket, { sites: kept }, force);
        })
        .catch(throwIfBug);
      await this.#pause(5_000);
      await replicateTo(this.#world, replicas);
    },
  };

  async backUp(site: SimSite): Promise<void> {
    await this.#whileDown(site, async () => {
      const memory = this.#world.history.memories.get(site.name) ?? blankMemory;
      this.#backups.set(site.name, { disks: await site.copyDisks(), memory });
    });
  }

  async #restore(site: SimSite): Promise<void> {
    if (!this.#backups.has(site.name)) await this.backUp(site);
    await this.#pause(6_000);
    const { disks, memory } = present(this.#backups.get(site.name), 'a backup');
    this.mayDiverge = true;
    this.wasHomeRestored ||= site === this.#world.home;
    await this.#whileDown(site, async () => this.#replaceDisks(site, { disks: await site.copyDisks(disks), memory }));
  }

  #replaceDisks(site: SimSite, { disks, memory }: Backup): void {
    site.disks = disks;
    this.#world.history.memories.set(site.name, memory);
    this.forgotMs.set(site.name, this.#world.clock.wallMs());
  }

  async #whileDown(site: SimSite, work: (site: SimSite) => Promise<void>): Promise<void> {
    site.crash();
    // Calls that the site had begun end within this time.
    await this.#world.clock.sleep(1);
    await work(site);
    await site.start();
  }

  async #disturb(what: 'breakRate' | 'flipRate', rate: number): Promise<void> {
    this.#world.network[what] = rate;
    await this.#pause(6_000);
    this.#world.network[what] = 0;
  }

  #pause(maxMs: number): Promise<void> {
    return this.#world.clock.sleep(this.#world.random.integer(maxMs));
  }

  #anySite(): SimSite {
    return pick(this.#world.random, [...this.#world.sites.values()]);
  }

  #anyReplica(): SimSite {
    return pick(this.#world.random, this.#world.replicas);
  }
}

export function replicateTo(world: World, replicas: readonly SimSite[]): Promise<void> {
  const names = replicas.map(({ name }) => name);
  const replicate = ({ nodes }: Running) =>
    present(nodes[0], 'a node').replicate(bucket, { sites: names }, { force: true });
  // A home that was restored refuses the change until the operator has dealt with that.
  const tryOnce = () =>
    world.inSite(world.home, replicate).then(
      () => true,
      (error: unknown) => {
        if (isCopysetError(error, 'site.not_home')) return false;
        throw error;
      },
    );
  return world.until('the bucket is replicated', tryOnce);
}
