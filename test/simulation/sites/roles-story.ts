/** Lets a test tell a story in which any site may write or become the home. Its clients pass through the guard. */

import { present } from '../../../src/base/assert.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import type { Replication, RoleChange } from '../../../src/features/sites/replication.ts';
import { type Services, servicesOf } from '../../../src/server/services.ts';
import type { Commit } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import type { Checkpoints } from '../../../src/store/object/checkpoint-contract.ts';
import type { ObjectStore, WriteCondition } from '../../../src/store/object/store.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { Story } from './story.ts';
import { bucket, type WorldOptions } from './world.ts';

export class RolesStory extends Story {
  /** The names of the sites that cannot reach the arbiter. */
  readonly withoutArbiter = new Set<string>();
  readonly #services = new WeakMap<Replication, Services>();

  client(site: string): ObjectStore {
    return this.replication(site).guard(this.store(site));
  }

  /** They are assembled as in a server, once for each start of the site. */
  checkpointsAt(site: string): Checkpoints {
    const { context } = present(this.site(site).running, `site ${site}`);
    const storage = { context, clientKv: context.kv };
    const forward = () => Promise.reject(new CopysetError('bug', 'checkpoints forward nothing'));
    const replication = this.replication(site);
    const services = this.#services.get(replication) ?? servicesOf({ storage, sites: { replication, forward } });
    this.#services.set(replication, services);
    return services.checkpoints;
  }

  async write(site: string, key: string, text = key, condition?: WriteCondition): Promise<void> {
    const object = { headers: { metadata: {} }, body: bodyOf(Buffer.from(text)) };
    await this.client(site).put(bucket, key, object, { condition });
  }

  async text(site: string, key: string, from = bucket): Promise<string> {
    return Buffer.from(await readAll(await this.client(site).get(from, key))).toString();
  }

  async status(site: string) {
    return present((await this.replication(site).status())[0], `the status of site ${site}`);
  }

  /** Lists what a rejoin has set aside. A lost delete begins with a minus. */
  async unreplicated(site: string): Promise<string[]> {
    const query = { prefix: '', delimiter: '', after: undefined, limit: 100 };
    const { versions } = await this.store(site).listVersions(`${bucket}.unreplicated`, query);
    return versions.map(({ key, isDeleteMarker }) => (isDeleteMarker ? `-${key}` : key));
  }

  /** Waits until these sites have equal copies and working links, and nothing is left to do for their roles. */
  settled(...names: readonly string[]): Promise<void> {
    const isSettled = async (site: string) => {
      const { links, writers = names, standby } = await this.status(site);
      const isReady = standby === undefined || standby.state === 'ready' || !names.includes(standby.site);
      const own = links.filter(({ from, to }) => names.includes(from) && names.includes(to));
      return isReady && names.every((name) => writers.includes(name)) && own.every(({ state }) => state === 'in-sync');
    };
    return this.until('the sites have settled', async () => {
      const texts = new Set(names.map((name) => this.history.stateOf(this.site(name)).text));
      return texts.size === 1 && (await Promise.all(names.map(isSettled))).every(Boolean);
    });
  }

  /** Waits until the site's link from the home has stopped, and returns its problem. */
  async stoppedIn(site: string): Promise<string | undefined> {
    const find = async () =>
      (await this.status(site)).links.find(({ to, state }) => to === site && state === 'stopped');
    await this.until(`the link to site ${site} has stopped`, async () => (await find()) !== undefined);
    return (await find())?.problem;
  }

  cutOff(site: string): void {
    this.network.isolated.add(site);
    this.withoutArbiter.add(site);
  }

  heal(): void {
    this.network.isolated.clear();
    this.withoutArbiter.clear();
  }
}

/** Whether the commit to the arbiter writes the record of the set whose home is site a. */
export function writesSetOfA({ put = [] }: Commit): boolean {
  return put.some(({ key }) => Buffer.from(key).toString().endsWith('/a/b'));
}

type Options = Omit<WorldOptions, 'seed'> & { readonly roles?: RoleChange };

/** Begins when the bucket is replicated from site `a` to `b` and `c`. With automatic failover there is an arbiter. */
export function tellRoles({ roles, ...options }: Options, story: (sites: RolesStory) => Promise<void>): Promise<void> {
  const sites = new RolesStory({ seed: 1, onCommit: () => undefined, ...options });
  const arbiter = new MemoryKv({ random: sites.random });
  const names = [...sites.sites.keys()];
  return sites.run(async () => {
    for (const site of sites.sites.values()) {
      const reach = async () => {
        if (sites.withoutArbiter.has(site.name)) throw new CopysetError('kv.unreachable', 'the arbiter is away');
        return arbiter;
      };
      if (roles?.failsOverAutomatically === true)
        site.arbiter = {
          get: async (key) => (await reach()).get(key),
          commit: async (commit) => (await reach()).commit(commit),
        };
      await site.start();
    }
    await sites.store().createBucket(bucket);
    await sites.replication().replicate(bucket, { sites: names, ...roles });
    await sites.settled(...new Set(['a', ...(roles?.sites ?? names)]));
    await story(sites);
  });
}
