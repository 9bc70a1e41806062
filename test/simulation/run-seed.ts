/** Runs one seed: clients, faults and repairs, then a quiet time after which everything must be correct. */
import { createObjectStore } from '../../src/store/object/object-store.ts';
import { classWithCode } from '../../src/store/replica/coded-classes.ts';
import { firstCodedSeed } from '../support/seeds.ts';
import { checkQuiescence } from './check/quiescence.ts';
import { verifyObjects } from './check/verify-objects.ts';
import type { Life } from './life.ts';
import type { Simulation } from './seed-workers.ts';
import { Tally } from './tally.ts';
import { Client } from './workload/client.ts';
import { blockBytes, buckets, codedCopies } from './workload/contents.ts';
import { replaceGivenUp } from './workload/operator.ts';
import { TroubleMaker } from './workload/trouble-maker.ts';
import { Uploads } from './workload/uploads.ts';
import { World } from './world.ts';

type SeedOptions = {
  readonly seed: number;
  readonly operations?: number;
  readonly trace?: ((line: string) => void) | undefined;
};

const operationsPerSeed = 500;
const minFaults = 5;
const clients = 4;
/** Simulated time; a seed that takes longer hangs. */
const maxMs = 4 * 60 * 60 * 1000;

export const oneMachine: Simulation = {
  runSeed: runCheckedSeed,
  program: new URL('./seed-worker.ts', import.meta.url),
  seedsPerWorker: 10,
};

export const codedMachine: Simulation = { ...oneMachine, firstSeed: firstCodedSeed };

/** Throws if something went wrong. Returns counts of what happened. */
async function runSeed({ seed, operations = operationsPerSeed, trace }: SeedOptions): Promise<Tally> {
  const tally = new Tally();
  const world = new World({ seed, tally, trace });
  await world.machine.time.run(history(world, operations), maxMs, `seed ${seed}`);
  for (const { where, schedule } of world.machine.troubles()) tally.addSchedule(where, schedule);
  return tally;
}

/** Like `runSeed`, but also throws if too little happened to prove anything. */
export async function runCheckedSeed(options: Omit<SeedOptions, 'operations'>): Promise<Tally> {
  const tally = await runSeed(options);
  if (tally.operations < operationsPerSeed || tally.faults < minFaults)
    throw new Error(`only ${tally.operations} operations and ${tally.faults} faults`);
  return tally;
}

async function history(world: World, operations: number): Promise<void> {
  const { machine } = world;
  await machine.makeFirstSlots();
  await makeBuckets(world, await world.start());
  machine.trouble();
  const isOver = () => {
    world.rethrow();
    return world.operations >= operations;
  };
  const uploads = new Uploads(world);
  const users = Array.from({ length: clients }, () => new Client(world, uploads).work(isOver));
  for (const work of [...users, releaseNowAndThen(world)]) world.watch(work);
  await new TroubleMaker(world, new Client(world, uploads)).work(isOver);
  machine.calm();
  await Promise.all(users);
  await settleDown(world);
  world.rethrow();
}

/** Ends hung calls after a while. */
async function releaseNowAndThen({ clock, random, machine }: World): Promise<never> {
  for (;;) {
    await clock.sleep(2_000 + random.float() * 8_000);
    machine.release();
  }
}

async function makeBuckets({ code }: World, { storage }: Life): Promise<void> {
  const store = createObjectStore(storage.context);
  const coded = code && { classId: await classWithCode(storage.repair.kv, { code }) };
  for (const { name, copies, writeQuorum } of buckets)
    await store.createBucket(name, { set: { copies, writeQuorum, blockBytes }, ...(copies === codedCopies && coded) });
}

/** Some stores are restarted first, to lose everything that only the process knew. */
async function settleDown(world: World): Promise<void> {
  const { machine, random } = world;
  if (random.integer(2) === 0) {
    await world.kill('the end');
    machine.crash();
    await world.start();
  }
  await verifyObjects(world);
  const life = await world.life;
  await replaceGivenUp(world, life);
  await checkQuiescence(world);
}
