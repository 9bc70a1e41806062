/**
 * A random mix of what happens to training runs. After each event, `latest` must answer as the model says. In the end,
 * the rule must have deleted all that is due.
 *
 *     node test/simulation/sites/checkpoints/run-seed.ts 17       # replays seed 17 with a trace
 *     node test/simulation/sites/checkpoints/run-seed.ts 1 500    # runs these seeds, and counts what has happened
 */
import { isCopysetError } from '../../../../src/base/errors.ts';
import { pick, shuffled } from '../../../../src/base/random.ts';
import { bucket } from '../world.ts';
import { type Checkpoint, filesAt, isCommitKey } from './model.ts';
import { graceMs, type Training, train, wholeSave } from './training.ts';

const eventsOfSeed = 40;
const maxRuns = 3;

/** `step` is that of the last save of the run's job. */
type Run = { readonly folder: string; step: number };
type Scene = {
  readonly sites: Training;
  readonly runs: Run[];
  readonly run: Run;
  readonly count: (what: string) => void;
};
type Event = (scene: Scene) => Promise<unknown>;

/** They lack a file, a part of a file, a file but no bytes, and just over or under 1 % of the bytes. */
const cutSaves: readonly Readonly<Record<string, number>>[] = [
  { a: 100, b: 100, z: 100 },
  { ...wholeSave, z: 60 },
  { a: 200, b: 100, z: 100 },
  { ...wholeSave, z: 95 },
  { ...wholeSave, z: 96 },
];

function folderOf({ folder, step }: Run): string {
  return `${folder}step-${step}/`;
}

async function save({ sites, run, count }: Scene, sizes = wholeSave): Promise<void> {
  run.step += 1;
  await sites.putFiles(folderOf(run), sizes);
  if (!(await sites.commit(folderOf(run), run.step))) count('a save is refused');
}

/** Runs an event on a random checkpoint of the run, if it has one. */
function onCheckpoint(event: (scene: Scene, checkpoint: Checkpoint) => Promise<unknown>): Event {
  return async (scene) => {
    const all = scene.sites.checkpoints(scene.run.folder);
    if (all.length > 0) await event(scene, pick(scene.sites.random, [...all, ...all.slice(0, 2)]));
  };
}

async function rollBack({ sites, run }: Scene, { path, step }: Checkpoint): Promise<void> {
  if (await sites.commit(path, step, true)) run.step = step;
}

/** Writes some or all files of a checkpoint again, with other content. */
async function overwrite({ sites, run }: Scene, { files }: Checkpoint): Promise<void> {
  const chosen = shuffled(sites.random, [...files]).slice(0, 1 + sites.random.integer(files.size + 1));
  for (const [name, { bytes }] of chosen) await sites.putFile(run.folder + name, bytes);
}

async function keep({ sites }: Scene, { path }: Checkpoint): Promise<void> {
  const store = sites.client(sites.writer);
  const { firstKey } = await sites.checkpointsAt(sites.writer).checkpointProgress(bucket, path);
  if (firstKey !== undefined)
    await store.changeObject(bucket, firstKey, { tags: { 'copyset-keep': 'true' } }).catch(unlessGone);
}

function unlessGone(error: unknown): void {
  if (!isCopysetError(error, 'not_found')) throw error;
}

/** Saves until the rule wants to make a change, holds that change back, and meanwhile runs the event. */
function amidDeletion(event: (scene: Scene, due: Checkpoint) => Promise<unknown>): Event {
  return async (scene) => {
    const { sites, run, count } = scene;
    const due = () => sites.checker.due(sites.files(), run.folder);
    for (let saves = 0; saves <= sites.rule.keep && due().length === 0; saves++) await save(scene);
    const [held, released] = [Promise.withResolvers<true>(), Promise.withResolvers<void>()];
    let changesToPass = pick(sites.random, [0, 0, 0, 1, 2, 3, 4]);
    sites.beforeDeletion = async () => {
      if (changesToPass-- > 0) return;
      held.resolve(true);
      await released.promise;
    };
    const isHeld = await Promise.race([held.promise, sites.clock.sleep(3 * graceMs)]);
    const target = due().find(({ isIntact }) => !isIntact) ?? pick(sites.random, due());
    if (isHeld && target !== undefined) {
      count('a deletion is held back');
      // In half of the cases, the deletion goes on at some moment during the event.
      if (sites.random.integer(2) === 0) void sites.clock.sleep(sites.random.integer(30)).then(released.resolve);
      await event(scene, target);
    }
    sites.beforeDeletion = undefined;
    released.resolve();
  };
}

/** If the chosen site is not able to take over, all sites return instead. */
async function failOver({ sites, count }: Scene, loseHome: () => Promise<void>): Promise<void> {
  const old = sites.writer;
  const next = pick(
    sites.random,
    [...sites.sites.keys()].filter((site) => site !== old),
  );
  await loseHome();
  const { bucket: own } = sites.history.stateOf(sites.site(next));
  if (sites.site(next).running === undefined || own?.sites?.home !== old || own.sites.isIncomplete)
    return await sites.recover();
  await sites.replication(next).takeOver(bucket, { force: true });
  sites.writer = next;
  count('a failover');
}

const events: Readonly<Record<string, readonly [weight: number, Event]>> = {
  'a save': [10, save],
  'a save is cut': [
    2,
    async ({ sites, run }) => {
      run.step += 1;
      await sites.putFiles(folderOf(run), pick(sites.random, cutSaves));
    },
  ],
  'saves are cut, but committed': [
    2,
    async (scene) => {
      const sizes = pick(scene.sites.random, cutSaves);
      for (let left = scene.sites.random.integer(3); left >= 0; left--) await save(scene, sizes);
    },
  ],
  'a step is saved again, and the job dies': [2, onCheckpoint(overwrite)],
  'a step is saved again and committed': [
    2,
    onCheckpoint(async (scene, checkpoint) => {
      await overwrite(scene, checkpoint);
      await scene.sites.commit(checkpoint.path, checkpoint.step);
    }),
  ],
  'a late commit': [1, onCheckpoint(({ sites }, { path, step }) => sites.commit(path, step))],
  'a rollback': [2, onCheckpoint(rollBack)],
  'a second job saves': [
    2,
    async ({ sites, run }) => {
      const step = Math.max(0, run.step + sites.random.integer(6) - 3);
      const path = pick(sites.random, [`${run.folder}other-${step}.pt`, folderOf({ ...run, step })]);
      await (path.endsWith('/') ? sites.putFiles(path) : sites.putFile(path, 400));
      await sites.commit(path, step);
    },
  ],
  'a stray file': [
    3,
    ({ sites, run }) => {
      const names = ['log', `debug/step-${run.step + 50}.pt`, `step-${run.step}/eval`, `step-${run.step}.tmp`];
      return sites.putFile(run.folder + pick(sites.random, names), 50);
    },
  ],
  'a sync uploads deleted files again': [
    1,
    async ({ sites, run }) => {
      const gone = [...sites.written].filter(([key]) => key.startsWith(run.folder) && !sites.files().has(key));
      for (const [key, content] of gone.slice(-6)) await sites.putFile(key, content);
    },
  ],
  'the run is copied to a new folder': [
    1,
    async ({ sites, runs, run }) => {
      if (runs.length === maxRuns) return;
      const folder = `copy-${runs.length}/`;
      runs.push({ folder, step: run.step });
      const keys = filesAt(sites.files(), run.folder).map(([key]) => key);
      for (const key of sites.random.integer(2) === 0 ? keys : shuffled(sites.random, keys)) {
        const to = { bucket, key: folder + key.slice(run.folder.length) };
        await sites.client(sites.writer).copy({ bucket, key }, to).catch(unlessGone);
        await sites.checkLatest(folder);
      }
    },
  ],
  'a copy changes the ETags': [
    1,
    async ({ sites, run, count }) => {
      for (const [key, { bytes }] of filesAt(sites.files(), run.folder))
        if (!isCommitKey(key)) await sites.putFile(key, bytes);
      await sites.checkLatest(run.folder);
      for (const checkpoint of sites.checkpoints(run.folder))
        if (await sites.commitCopied(checkpoint)) count('a commit is renewed');
    },
  ],
  'a rollback races with a deletion': [3, amidDeletion(rollBack)],
  'a save in place races with a deletion': [1, amidDeletion(overwrite)],
  'a tag races with a deletion': [1, amidDeletion(keep)],
  'the home crashes amid a deletion': [
    2,
    amidDeletion(async (scene) => {
      const { sites } = scene;
      const crash = async () => {
        await sites.clock.sleep(sites.random.integer(200));
        sites.site(sites.writer).crash();
      };
      if (sites.random.integer(2) === 0) await failOver(scene, crash);
      else await crash().then(() => sites.boot(sites.writer));
    }),
  ],
  'the home is cut off and replaced': [
    1,
    async (scene) => {
      const { sites } = scene;
      await sites.recover();
      await failOver(scene, async () => {
        sites.cutOff(sites.writer);
        for (let left = sites.random.integer(4); left > 0; left--) await save(scene);
      });
    },
  ],
  'a replica is cut off': [
    2,
    async ({ sites }) =>
      sites.cutOff(
        pick(
          sites.random,
          [...sites.sites.keys()].filter((site) => site !== sites.writer),
        ),
      ),
  ],
  'all sites return': [3, ({ sites }) => sites.recover()],
};

const deck = Object.entries(events).flatMap(
  ([name, [weight, event]]) => Array(weight).fill({ name, event }) as { name: string; event: Event }[],
);

/** Rejects if a promise is broken. `counts` receives how often each thing has happened. */
export function runSeed(seed: number, counts = new Map<string, number>(), trace?: (line: string) => void) {
  const count = (what: string, times = 1) => void counts.set(what, (counts.get(what) ?? 0) + times);
  const settings = { seed, trace, keep: 2 + (seed % 2), isVersioned: seed % 3 === 0 };
  return train({ ...settings, ...(seed % 5 === 0 && { maxLogChanges: 8 }) }, async (sites) => {
    const { random, checker } = sites;
    const runs: Run[] = [{ folder: 'run/', step: 0 }];
    await sites.checkLatest('run/');
    for (let left = eventsOfSeed; left > 0 && checker.violations.length === 0; left--) {
      const [{ name, event }, run] = [pick(random, deck), pick(random, runs)];
      sites.trace(`${name}, in ${run.folder} at site ${sites.writer}`);
      count(name);
      await event({ sites, runs, run, count });
      const answer = await sites.checkLatest(run.folder);
      count(`latest: ${answer.outcome === 'found' && answer.mustWarn ? 'the previous one' : answer.outcome}`);
      for (const [site, each] of sites.sites)
        if (each.running !== undefined && sites.history.stateOf(each).bucket?.sites?.home !== site)
          await sites.checkLatestInReplica(site, run.folder);
      await sites.clock.sleep(pick(random, [0, 100, 1_000, graceMs]));
    }
    await sites.recover();
    await sites.until('all that is due is gone', () =>
      runs.every(({ folder }) => checker.due(sites.files(), folder).length === 0),
    );
    await sites.settled('a', 'b', 'c');
    count('a checkpoint is deleted', checker.deleted.size);
  });
}

if (import.meta.main) {
  const [first = 1, last] = process.argv.slice(2).map(Number);
  const counts = new Map<string, number>();
  for (let seed = first; seed <= (last ?? first); seed++)
    await runSeed(seed, counts, last === undefined ? console.log : undefined).catch((error: unknown) => {
      console.log(`seed ${seed}:`, last === undefined ? error : String(error).slice(0, 300));
      process.exitCode = 1;
    });
  console.log(Object.fromEntries([...counts].sort(([left], [right]) => left.localeCompare(right))));
}
