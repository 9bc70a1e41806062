/**
 * A trainer saves under a checkpoint rule in simulated sites. After every commit of every site, each last file must
 * have its shards, and the site must not have fewer complete checkpoints than before, up to the number to keep.
 */
import { present } from '../../../../src/base/assert.ts';
import { isCopysetError } from '../../../../src/base/errors.ts';
import { checkpointPassesOf, filesOf, putFiles, putRule } from '../../../features/checkpoints/support.ts';
import { RolesStory } from '../roles-story.ts';
import type { SimSite } from '../site.ts';
import { bucket } from '../world.ts';

const keep = 2;
export const graceMs = 5_000;

type Settings = { readonly seed: number; readonly isVersioned?: boolean; readonly maxLogChanges?: number };

class Training extends RolesStory {
  /** Runs after each commit, so that a story can crash a site between any two. */
  afterCommit: (() => void) | undefined;
  readonly #mostKept = new Map<string, number>();

  async save(site: string, ...steps: readonly number[]): Promise<void> {
    for (const step of steps) {
      await this.clock.sleep(100);
      await putFiles(this.client(site), filesOf(step));
    }
  }

  /** Returns the keys that a listing in the site would show. */
  visible(site: string): string[] {
    const { versions } = this.history.stateOf(this.site(site));
    const current = versions.filter(({ key }, at) => key !== versions[at - 1]?.key);
    return current.filter(({ isDeleteMarker }) => !isDeleteMarker).map(({ key }) => key);
  }

  /** Returns the steps that have their last file in the site. */
  steps(site: string): number[] {
    return this.visible(site)
      .flatMap((key) => /(\d+)\/done$/.exec(key)?.[1] ?? [])
      .map(Number);
  }

  /** Waits until each of the sites has the files of these steps, and no others. */
  untilOnly(steps: readonly number[], sites: readonly string[]): Promise<void> {
    const wanted = steps
      .flatMap((step) => filesOf(step))
      .sort()
      .join();
    return this.until(`only ${steps.join()} are left`, () =>
      sites.every((site) => this.visible(site).join() === wanted),
    );
  }

  /** Starts the site with two jobs that both believe that they run on the coordinator. */
  async boot(site: string): Promise<void> {
    await this.site(site).start();
    for (let job = 0; job < 2; job++)
      this.#prune(site).catch((error: unknown) => {
        if (!isCopysetError(error, 'request.aborted')) this.history.violations.push(String(error));
      });
  }

  async #prune(site: string): Promise<never> {
    const { context, clock } = present(this.site(site).running, `site ${site}`);
    for (const passes = checkpointPassesOf(context); ; await clock.sleep(1000)) await passes.round();
  }

  check(site: SimSite): void {
    // A site that scans forwards all reads, and cannot become the home.
    if (this.history.stateOf(site).bucket?.sites?.isIncomplete === true) return;
    const [keys, steps] = [this.visible(site.name), this.steps(site.name)];
    const missing = steps.flatMap((step) => filesOf(step)).filter((key) => !keys.includes(key));
    if (missing.length > 0) this.history.violations.push(`site ${site.name} has a last file without ${missing.join()}`);
    if (steps.length < (this.#mostKept.get(site.name) ?? 0))
      this.history.violations.push(`site ${site.name} has kept only the steps [${steps.join()}]`);
    this.#mostKept.set(site.name, Math.min(keep, steps.length));
  }
}

/** Begins when the bucket has its rule, and is replicated from site `a` to `b` and `c`. */
export function train({ seed, isVersioned, ...limits }: Settings, story: (sites: Training) => Promise<void>) {
  const onCommit = (site: SimSite) => {
    sites.check(site);
    sites.afterCommit?.();
  };
  const sites: Training = new Training({ seed, limits, onCommit });
  return sites.run(async () => {
    for (const site of 'abc') await sites.boot(site);
    await sites.store().createBucket(bucket);
    if (isVersioned) await sites.store().changeBucket(bucket, { versioning: 'enabled' });
    await putRule(sites.store(), { keep, graceMs });
    await sites.replication().replicate(bucket, { sites: ['a', 'b', 'c'] });
    await sites.settled('a', 'b', 'c');
    await story(sites);
  });
}

/** Crashes the home amid two deletions. The seed selects the moment, the settings, and a restart or a failover. */
export function crashWhileDeleting(seed: number): Promise<void> {
  const isAway = seed % 5 === 0;
  return train({ seed, isVersioned: seed % 3 === 0, ...(isAway && { maxLogChanges: 8 }) }, async (sites) => {
    await sites.save('a', 1, 2);
    await sites.settled('a', 'b', 'c');
    if (isAway) sites.cutOff('c');
    await sites.save('a', 3, 4);
    // A slow catalog gives the replicas time to receive a part of a deletion.
    sites.site('a').maxCatalogDelayMs = 500;
    const leftAtCrash = sites.visible('a').length - 1 - (seed % 7);
    sites.afterCommit = () => {
      if (sites.visible('a').length <= leftAtCrash) sites.site('a').crash();
    };
    await sites.until('the home has crashed', () => sites.site('a').running === undefined);
    sites.afterCommit = undefined;
    sites.site('a').maxCatalogDelayMs = 20;
    sites.heal();
    const home = seed % 2 === 0 ? 'a' : 'b';
    await (home === 'a' ? sites.boot('a') : sites.replication('b').takeOver(bucket, { force: true }));
    await sites.untilOnly([3, 4], [home, 'b', 'c']);
    await sites.save(home, 5);
    await sites.untilOnly([4, 5], [home, 'b', 'c']);
  });
}
