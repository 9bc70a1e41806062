/**
 * Asks the store whether all repairs are done, like an operator would: empty repair queue, no moving partitions, all
 * journals complete, all volumes available.
 */
import { allRepairs, repairCodec } from '../../../src/store/catalog/repair-queue.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { hasWork } from '../../../src/store/maintenance/repair.ts';
import type { Life } from '../life.ts';
import { Violation } from '../model/violation.ts';
import { awaitedInVain, giveUp } from '../workload/operator.ts';
import type { World } from '../world.ts';

const patienceMs = 300_000;
const pollMs = 1_000;
const pollsPerCollection = 20;

export async function isSettled(life: Life): Promise<boolean> {
  try {
    if (!journalsAreWhole(life) || (await hasWork(life.storage, new AbortController().signal))) return false;
    for (const { volume } of life.storage.registry.holding()) {
      if (volume === undefined) return false;
      await volume.check(); // an unavailable volume will be marked as lost
    }
    return true;
  } catch {
    return false; // a failed call gives no answer, so the store is not settled yet
  }
}

function journalsAreWhole({ kv, storage }: Life): boolean {
  const { members, places, readOnly } = kv.journalStatus();
  const isWhole = (id: (typeof members)[number]) =>
    places.some((place) => place.id === id && place.state === 'ok' && place.damage === undefined) &&
    storage.registry.get(id)?.entry.state === 'active';
  return readOnly === undefined && members.every(isWhole);
}

/** Waits without faults until all repairs are done, and fails if that takes too long. */
export async function untilSettled(world: World): Promise<void> {
  const endMs = world.machine.time.nowMs + patienceMs;
  for (let polls = 1; ; polls++) {
    await world.clock.sleep(pollMs);
    const life = await world.life;
    if (await isSettled(life)) return;
    for (const id of awaitedInVain(world, life)) await giveUp(world, life, id);
    if (polls % pollsPerCollection === 0) await life.collect(); // drops unneeded repairs
    if (world.machine.time.nowMs > endMs) throw new Violation(`the store does not heal: ${await describe(life)}`);
  }
}

/** Finds and repairs undetected damage. */
export async function scrubUntilClean(world: World): Promise<void> {
  await untilSettled(world);
  const life = await world.life;
  await life.scrub();
  await untilSettled(world);
}

async function describe(life: Life): Promise<string> {
  const { members, places, readOnly } = life.kv.journalStatus();
  const volumes = life.storage.registry
    .all()
    .map(({ entry, volume }) => `${entry.id} ${entry.state}${volume ? '' : ' closed'}`);
  const journals = members.map((id) => {
    const place = places.find((one) => one.id === id);
    return `${id} ${place?.state} ${place?.damage?.found ?? ''}`;
  });
  const queue = await collectRecords(life.kv, repairCodec, allRepairs);
  const entries = queue.map(
    ({ name, classId, volumes: on }) => `${name.slice(0, 8)} of class ${classId} on ${on.join('+')}`,
  );
  const moving = life.storage.layouts.allCached().map((layout) => layout.moving.size);
  return [
    `volumes ${volumes.join(', ')}`,
    `journals ${journals.join(', ')}`,
    `read only: ${readOnly}`,
    `repair queue: ${entries.join(', ')}`,
    `moving: ${moving.join(', ')}`,
  ].join('; ');
}
