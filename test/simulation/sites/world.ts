/** A group of simulated sites. Site `a` is the home of the bucket, and every commit of every site is checked. */
import { present } from '../../../src/base/assert.ts';
import { raceAbort } from '../../../src/base/async/abort.ts';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import type { GroupView } from '../../../src/features/sites/peers.ts';
import type { ReplicationLimits } from '../../../src/features/sites/replication.ts';
import { type SimClock, SimTime } from '../../support/sim-clock.ts';
import { History } from './history.ts';
import { Network } from './network.ts';
import { type Running, SimSite, type Surroundings } from './site.ts';

export const bucket = 'runs';

export type WorldOptions = {
  readonly seed: number;
  readonly replicas?: readonly string[];
  readonly nodes?: number;
  readonly limits?: Partial<ReplicationLimits>;
  /** Replaces the checks in history.ts, which assume that only site `a` writes. */
  readonly onCommit?: Surroundings['onCommit'];
  readonly trace?: ((line: string) => void) | undefined;
};

export class World {
  readonly time = new SimTime();
  /** The clock of clients and operators, which never stops. */
  readonly clock: SimClock = this.time.clock();
  readonly random: Random;
  readonly sites = new Map<string, SimSite>();
  /** The names of the sites that are in the group. */
  readonly members = new Set<string>();
  /** The names of the sites that were removed with `--force`. */
  readonly forcedOut: string[] = [];
  readonly network: Network;
  readonly history: History;
  readonly logs: string[] = [];
  /** Returns the group as the site knows it. By default, all sites know of a change of `members` at once. */
  viewOf: (site: SimSite) => GroupView | undefined = (site) => this.#groupOf(site);
  readonly #trace: WorldOptions['trace'];

  constructor({ seed, replicas = ['b', 'c'], nodes = 1, limits, onCommit, trace }: WorldOptions) {
    this.random = seededRandom(seed);
    this.network = new Network(this.random, this.sites, this.clock);
    this.history = new History(bucket, this.clock);
    this.#trace = trace;
    const around = {
      time: this.time,
      random: this.random,
      nodes,
      limits: { maxLogChanges: 1_000_000, keepTombstonesMs: 86_400_000, maxBytesAfterCommit: 1_000, ...limits },
      peersOf: (site: SimSite) => this.network.peersOf(site),
      groupOf: (site: SimSite) => this.viewOf(site),
      onCommit: onCommit ?? this.history.onCommit.bind(this.history),
      onLog: (site: SimSite, line: string) => {
        this.logs.push(line);
        if (/"code":"bug"|"stack"/.test(line)) this.history.violations.push(`site ${site.name} logged a bug: ${line}`);
        this.trace(`${site.name}: ${line}`);
      },
    };
    for (const [at, name] of ['a', ...replicas].entries()) {
      this.sites.set(name, new SimSite(around, name, at + 1));
      this.members.add(name);
    }
  }

  get home(): SimSite {
    return this.site('a');
  }

  get replicas(): SimSite[] {
    return [...this.sites.values()].slice(1);
  }

  site(name: string): SimSite {
    return present(this.sites.get(name), `site ${name}`);
  }

  trace(line: string): void {
    this.#trace?.(`${(this.time.nowMs / 1000).toFixed(3)} ${line}`);
  }

  /** Runs `work` in a site. Rejects with `request.aborted` if the site crashes meanwhile. */
  inSite<T>(site: SimSite, work: (running: Running) => Promise<T>): Promise<T> {
    const running = present(site.running, `a running site ${site.name}`);
    return raceAbort(work(running), running.crashed.signal);
  }

  /** Waits for a condition in simulated time. */
  async until(what: string, isTrue: () => boolean | Promise<boolean>, maxMs = 120_000): Promise<void> {
    const endMs = this.time.nowMs + maxMs;
    while (!(await isTrue())) {
      if (this.time.nowMs > endMs) throw new Error(`waited ${maxMs} ms until ${what}`);
      await this.clock.sleep(250);
    }
  }

  /** Runs a story to its end, and then throws if any commit has broken a rule. */
  async run(story: () => Promise<void>): Promise<void> {
    try {
      await this.time.run(story(), 200 * 3_600_000, 'the story');
    } finally {
      for (const site of this.sites.values()) site.crash();
      this.history.violations.push(...this.network.strayBugs.map(String));
      this.history.throwIfViolated();
    }
  }

  #groupOf({ name, number }: SimSite): GroupView | undefined {
    if (!this.members.has(name)) return undefined;
    return {
      id: 'simulated',
      self: { name, number },
      sites: [...this.members].map((each) => this.site(each)),
      forcedOut: this.forcedOut,
    };
  }
}
