/**
 * The list of the group's sites, as each site knows it. This stands in for src/features/sites/group, which needs real
 * connections. A change is made in a site that has the latest list, and spreads to the sites that can reach one that
 * knows it.
 */
import { throwIfBug } from '../../../src/base/errors.ts';
import type { GroupView, Peer } from '../../../src/features/sites/peers.ts';
import type { SimSite } from '../sites/site.ts';
import type { World } from '../sites/world.ts';

export type SiteList = {
  readonly count: number;
  readonly sites: readonly Peer[];
  readonly forcedOut: readonly string[];
};

const greetingMs = 1_000;

export class Membership {
  /** The list that each site has stored. A restore puts an old one back. */
  readonly lists = new Map<string, SiteList>();
  readonly #world: World;
  #latest: SiteList;
  #lastNumber: number;

  constructor(world: World) {
    this.#world = world;
    const sites = [...world.sites.values()].map(({ name, number }) => ({ name, number }));
    this.#latest = { count: 0, sites, forcedOut: [] };
    this.#lastNumber = sites.length;
    for (const { name } of sites) this.lists.set(name, this.#latest);
    world.viewOf = (site) => this.viewOf(site);
    world.network.accepts = (site, caller) =>
      this.viewOf(world.site(site))?.sites.some(({ number }) => number === caller.number) === true;
  }

  viewOf({ name, number }: SimSite): GroupView | undefined {
    const list = this.lists.get(name);
    return list?.sites.some((site) => site.number === number)
      ? { ...list, id: 'simulated', self: { name, number } }
      : undefined;
  }

  /** A site that was restored from the time before it joined again is no member, although its name is listed. */
  has(site: string): boolean {
    return this.#latest.sites.some(({ number }) => number === this.#world.site(site).number);
  }

  /** Whether the site can play the group's home. */
  isCurrent(site: string): boolean {
    return this.has(site) && this.lists.get(site) === this.#latest;
  }

  /** Does nothing unless the site `at` has the latest list. */
  remove(site: string, { at, force }: { readonly at: string; readonly force: boolean }): void {
    if (!this.isCurrent(at)) return;
    const { sites, forcedOut } = this.#latest;
    const rest = sites.filter(({ name }) => name !== site);
    this.#change({ sites: rest, forcedOut: force ? [...forcedOut, site] : forcedOut }, [at]);
  }

  /** A removed site leaves and joins again with its data, and gets a new number. */
  admit(name: string): void {
    const site = this.#world.site(name);
    const at =
      this.#latest.sites.find((each) => this.isCurrent(each.name)) ??
      this.#latest.sites.find((each) => each.name !== name);
    if (this.has(name) || site.running === undefined || at === undefined) return;
    site.number = ++this.#lastNumber;
    const sites = [...this.#latest.sites.filter((each) => each.name !== name), { name, number: site.number }];
    this.#change({ sites, forcedOut: this.#latest.forcedOut.filter((each) => each !== name) }, [at.name, name]);
  }

  /** Runs until the story ends. */
  async spread(): Promise<never> {
    const { sites, network, clock } = this.#world;
    for (; ; await clock.sleep(greetingMs)) {
      const running = [...sites.values()].filter((site) => site.running !== undefined);
      for (const site of running)
        for (const { name } of running.filter((other) => network.connects(site.name, other.name)))
          this.#learn(site, this.lists.get(name));
    }
  }

  #learn(site: SimSite, list: SiteList | undefined): void {
    if (list === undefined || list.count <= (this.lists.get(site.name)?.count ?? 0)) return;
    this.lists.set(site.name, list);
    if (this.viewOf(site) === undefined) site.running?.nodes[0]?.followGroup().catch(throwIfBug);
  }

  #change(change: Omit<SiteList, 'count'>, knownBy: readonly string[]): void {
    this.#latest = { ...change, count: this.#latest.count + 1 };
    this.#world.trace(`the group is ${JSON.stringify(change)}`);
    for (const site of knownBy) this.#learn(this.#world.site(site), this.#latest);
  }
}
