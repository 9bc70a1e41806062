/**
 * One seed of the simulation of backups. Up to three stores share a repository. Their clients write and delete a few
 * contents, so blocks are needed again after they have become garbage. At any moment, a store can be cloned, or begin
 * a backup or a pruning while its earlier jobs still run, as a new coordinator does. An operator removes abandoned
 * series. Backups, prunings, removals and restores are the production code; jobs.ts has their faults.
 *
 * A seed fails
 * - if at any moment an unexpired snapshot does not restore, without a cache, to a state that its store had during its
 *   backup;
 * - if a pruning expires a snapshot of another series or store, or the newest one of its series;
 * - if a store begins a new series although no other store has added to its own;
 * - if a backup deletes a file, or a job fails for another reason than a conflict or a call without an answer;
 * - or if, after the faults have ended, a job fails, or intents, retired lists or garbage stay.
 *
 * It skips the service around the jobs with its schedule, the drivers, copies of catalogs and `prune --force`. No file
 * is damaged, no listing omits a file that exists all the while, and no repository is full. The stores have one bucket
 * without versions or encryption, and collect no garbage. Their clocks are right and their databases never restart. No
 * pause or late call lasts for the week after which an intent expires. A restore sees the files of one moment, so it
 * does not race with a pruning.
 *
 * It also drops the put of a snapshot's second copy if that arrives after the snapshot has expired. Such a put harms no
 * other snapshot. But its store begins a new series, and prunings stop until the operator removes the remnant.
 */
import { rmSync } from 'node:fs';
import { present } from '../../../src/base/assert.ts';
import { isCopysetError } from '../../../src/base/errors.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { dayMs } from '../../../src/base/units.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import { removeSnapshots } from '../../../src/features/backup/remove-snapshots.ts';
import { seedWith } from '../../virtual/random.ts';
import { leap, nowMs, sleep } from '../../virtual/scheduler.ts';
import { Violation } from '../model/violation.ts';
import type { Tally } from '../tally.ts';
import { folderOf } from './files.ts';
import { Jobs, pauseMs } from './jobs.ts';
import { keys, newContents, Store } from './store.ts';

/**
 * Any call can pause, but a race needs pauses before particular steps. So the seeds cycle through these settings.
 * With few contents there is little garbage, and a backup survives the prunings that run during its pause. `together`
 * is the share of steps that all stores take at once, which leaves blocks in several packs.
 */
const biases = [
  { contents: 2, together: 0.25, slow: ['backup: put pending', 'pruning: delete catalog', 'pruning: delete packs'] },
  { contents: 3, together: 0.25, slow: ['backup: put snapshots', 'pruning: list pending again'] },
  { contents: 10, together: 0.8, slow: ['pruning: put packs', 'pruning: delete packs'] },
  { contents: 5, together: 0.25, slow: ['pruning: delete packs'] },
  { contents: 6, together: 0.25, slow: ['backup: put catalog.2', 'backup: put snapshots.2', 'pruning: put retired.2'] },
];
/** If a seed no longer finds a planted mistake, its neighbors get the same chance. */
export const seedsPerBias = 20;
/** Each seed makes one more of these steps slow. */
const listings = ['backup', 'pruning'].flatMap((kind) =>
  ['pending', 'snapshots', 'retired', 'packs', 'catalog'].map((folder) => `${kind}: list ${folder}`),
);

const jobsPerSeed = 45;
const maxStores = 3;
const maxRunningJobs = 4;

/** Needs the simulated platform. Rejects with a `Violation`, or resolves with counts of what has happened. */
export async function runSeed(seed: number, trace?: (line: string) => void): Promise<Tally> {
  const random = seededRandom(seed);
  const first = await Store.start('s1', random);
  // A seed must do the same whichever seeds have run before it.
  seedWith(seed);
  leap(dayMs - (nowMs() % dayMs));
  try {
    return await new Story(seed, random, first, trace).tell();
  } finally {
    rmSync('/tmp/jobs', { recursive: true, force: true });
  }
}

class Story {
  readonly #random: Random;
  readonly #jobs: Jobs;
  readonly #contents: readonly Uint8Array[];
  readonly #together: number;
  readonly #stores: Store[];
  #storesSoFar = 1;

  constructor(seed: number, random: Random, first: Store, trace: ((line: string) => void) | undefined) {
    this.#random = random;
    const { contents, together, slow } = present(biases[Math.floor(seed / seedsPerBias) % biases.length], 'a bias');
    this.#jobs = new Jobs(random, [...slow, pick(random, listings)], trace);
    this.#contents = newContents(random, contents);
    this.#together = together;
    this.#stores = [first];
  }

  async tell(): Promise<Tally> {
    const { ledger, tally } = this.#jobs;
    for (const event of ['clone', 'unrelated store']) tally.happened(event, '', 0);
    await this.#liveWithFaults();
    await this.#check();
    const snapshots = [...ledger.snapshots.values()];
    const increments = snapshots.filter((snapshot) => snapshot.increments > 0).length;
    const countOf = (field: 'series' | 'storeId') => new Set(snapshots.map((snapshot) => snapshot[field])).size;
    tally.happened('base', '', snapshots.length - increments);
    tally.happened('increment', '', increments);
    tally.happened('series begun because of a clone', '', countOf('series') - countOf('storeId'));
    tally.happened('restore', '', ledger.restores);
    this.#jobs.hasFaults = false;
    await this.#cleanUp();
    return tally;
  }

  async #liveWithFaults(): Promise<void> {
    const random = this.#random;
    await this.#addStore();
    for (let left = jobsPerSeed; left > 0;) {
      await sleep(random.float() * pauseMs * pick(random, [0.005, 0.3, 0.6]));
      if (this.#jobs.running.size >= maxRunningJobs) continue;
      // Clones have the same schedule, and replicas get the same writes.
      const stores = random.float() < this.#together ? [...this.#stores] : [this.#chooseStore()];
      for (let writes = random.integer(4); writes > 0; writes--) {
        const [key, content] = [pick(random, keys), random.float() < 0.25 ? undefined : pick(random, this.#contents)];
        for (const store of stores) await store.set(key, content);
      }
      const [choice, allForMs] = [random.float(), pick(random, [0, 0, 2 * pauseMs])];
      if (choice < 0.45) for (const store of stores) void this.#backUp(store);
      else if (choice < 0.93) for (const store of stores) void this.#prune(store, allForMs);
      else void this.#removeAbandoned(this.#chooseStore());
      if (random.float() < 0.08) await this.#addStore();
      left -= stores.length;
    }
    await this.#jobs.settle();
  }

  /** A new job fences out the older ones of its store, so idle stores are preferred. */
  #chooseStore(): Store {
    const busy = new Set(this.#jobs.running.keys().map(({ store }) => store));
    const idle = this.#stores.filter((store) => !busy.has(store));
    return pick(this.#random, idle.length > 0 && this.#random.float() < 0.8 ? idle : this.#stores);
  }

  /** A store that makes way begins no more jobs, but its running ones go on. */
  async #addStore(): Promise<void> {
    const [random, stores] = [this.#random, this.#stores];
    const name = `s${++this.#storesSoFar}`;
    const original = random.float() < 0.7 ? pick(random, stores) : undefined;
    const store = await (original?.clone(name, random) ?? Store.start(name, random));
    this.#jobs.note(`${name} is ${original === undefined ? 'a new store' : `a clone of ${original.name}`}`);
    this.#jobs.tally.happened(original === undefined ? 'unrelated store' : 'clone', '');
    stores[stores.length < maxStores ? stores.length : random.integer(maxStores)] = store;
  }

  #backUp(store: Store): Promise<void> {
    const options = { scope: 'store', limits: { addedSegments: 3 } } as const;
    return this.#jobs.run('backup', store, (repository, source) => createSnapshot(repository, source, options));
  }

  #prune(store: Store, allForMs = 0): Promise<void> {
    const options = { keep: { allForMs, daily: 0, weekly: 0 }, nowMs: Date.now() };
    return this.#jobs.run('pruning', store, (repository, source) => prune(repository, source, options));
  }

  #removeAbandoned(store: Store): Promise<void> {
    return this.#jobs.run('removal', store, async (repository) => {
      const { snapshots } = await repository.snapshots();
      const inUse = new Set(await Promise.all(this.#stores.map((each) => each.series())));
      for (const series of new Set(snapshots.map((snapshot) => snapshot.series)).difference(inUse))
        await removeSnapshots(repository, { series, force: true }).catch((error: unknown) => {
          // Another removal may have been faster.
          if (!isCopysetError(error, 'not_found')) throw error;
        });
    });
  }

  /** A loss comes first, because it also makes jobs fail. */
  async #check(): Promise<void> {
    await this.#jobs.ledger.check();
    const [violation] = this.#jobs.violations;
    if (violation !== undefined) throw violation;
  }

  /** In the end the stores are empty, so every pack is garbage. */
  async #cleanUp(): Promise<void> {
    const stores = this.#stores;
    for (const store of stores) {
      await this.#backUp(store);
      await this.#prune(store);
    }
    leap(8 * dayMs);
    for (const store of stores) {
      for (const key of keys) await store.set(key, undefined);
      await this.#backUp(store);
    }
    await this.#removeAbandoned(pick(this.#random, stores));
    for (const store of stores) await this.#prune(store);
    await this.#check();
    const { files, snapshots } = this.#jobs.ledger;
    const newest = await Promise.all(
      stores.map(async (store) => {
        const series = await store.series();
        return [...snapshots.values()].findLast((snapshot) => snapshot.series === series) ?? [];
      }),
    );
    const needed = newest.flat().flatMap(({ id, segments }) => [id, ...segments]);
    const isNeeded = (name: string) =>
      ['repository', 'reserve'].includes(folderOf(name)) ||
      (folderOf(name) !== 'pending' && needed.some((id) => name.includes(id)));
    const left = [...files.keys()].filter((name) => !isNeeded(name));
    if (left.length > 0) throw new Violation(this.#jobs.note(`these files stay: ${left.join(', ')}`));
  }
}
