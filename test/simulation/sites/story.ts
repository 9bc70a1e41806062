/** Lets a test tell a story about simulated sites. Every commit in it is checked as in the random simulation. */
import { present } from '../../../src/base/assert.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Replication } from '../../../src/features/sites/replication.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { readAll } from '../../support/bodies.ts';
import { areInSync, linksOf } from './checks.ts';
import { replicateTo } from './faults.ts';
import { putObject } from './workload.ts';
import { bucket, World, type WorldOptions } from './world.ts';

/** The same text always gives the same content. */
export function contentOf(text: string, bytes = 100): Uint8Array {
  return seededRandom([...Buffer.from(text)].reduce((seed, byte) => (seed * 31 + byte) % 2 ** 31, 1)).bytes(bytes);
}

export class Story extends World {
  store(site = 'a'): ObjectStore {
    return present(this.site(site).running, `site ${site}`).store;
  }

  replication(site = 'a'): Replication {
    return present(this.site(site).running?.nodes[0], `site ${site}`);
  }

  async put(key: string, bytes?: number): Promise<void> {
    await putObject(this.store(), key, contentOf(key, bytes));
  }

  async read(site: string, key: string): Promise<Uint8Array> {
    return new Uint8Array(await readAll(await this.store(site).get(bucket, key)));
  }

  keys(site: string): string[] {
    return this.history.stateOf(this.site(site)).versions.map(({ key }) => key);
  }

  async link(site: string, to = 'b') {
    return present(
      (await linksOf(this, this.site(site))).find((link) => link.to === to),
      `the link to ${to}`,
    );
  }

  async replicate(...sites: readonly string[]): Promise<void> {
    await replicateTo(
      this,
      sites.map((name) => this.site(name)),
    );
  }

  inSync(...sites: readonly string[]): Promise<void> {
    return this.until('the sites are in sync', () =>
      areInSync(
        this,
        sites.map((name) => this.site(name)),
      ),
    );
  }

  /** Waits until the link to site `b` has stopped, and returns what both ends say about it. */
  async stopped(): Promise<string> {
    const isStopped = async (site: string) => (await this.link(site)).state === 'stopped';
    await this.until('the link has stopped', async () => (await isStopped('a')) && isStopped('b'));
    return present((await this.link('a')).problem, 'the problem');
  }

  /** Waits until the site knows that the bucket's other sites go on without its copy. */
  dropped(site: string): Promise<void> {
    const { kv } = present(this.site(site).running, `site ${site}`).context;
    const isDropped = async () => (await findBucket(kv, bucket)).record.sites?.dropped !== undefined;
    return this.until(`the copy in site ${site} is dropped`, isDropped);
  }

  /** Waits until the site's copy is dropped, and makes it an independent bucket. */
  async separate(site: string): Promise<void> {
    await this.dropped(site);
    await this.replication(site).stopReplicating(bucket);
  }

  async collect(site = 'a'): Promise<void> {
    await this.clock.sleep(10);
    for (let pass = 0; pass < 3; pass++) await present(this.site(site).running, 'a site').storage.collector.collect();
  }

  get scans(): number {
    return this.logs.filter((line) => line.includes('scan of the bucket began')).length;
  }

  /** Stops the site for a moment and copies its disks. The returned function restores that copy. */
  async backUp(name: string): Promise<() => Promise<void>> {
    const site = this.site(name);
    site.crash();
    const [disks, memory] = [await site.copyDisks(), this.history.memories.get(name)];
    await site.start();
    return async () => {
      site.crash();
      site.disks = disks;
      if (memory !== undefined) this.history.memories.set(name, memory);
      await site.start();
    };
  }
}

/** Starts the sites `a`, `b` and `c`. The bucket exists in `a`, and is not replicated yet. */
export function tell(options: Omit<WorldOptions, 'seed'>, story: (sites: Story) => Promise<void>): Promise<void> {
  const sites = new Story({ seed: 1, ...options });
  return sites.run(async () => {
    for (const site of sites.sites.values()) await site.start();
    await sites.store().createBucket(bucket);
    await story(sites);
  });
}
