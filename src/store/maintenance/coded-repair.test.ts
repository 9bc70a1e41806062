/** The background jobs with a coded block: the repair queue, scrubs, comparisons and the search for lost objects. */
import { beforeEach, describe, expect, test } from 'vitest';
import { findMissing } from '../../../test/support/compare-copies.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { block, PlacedFragments } from '../../../test/support/placed-fragments.ts';
import { damage, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { type JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { placeBucket } from '../catalog/buckets.ts';
import { allRepairs, enqueueRepairs, scanRepairQueue } from '../catalog/repair-queue.ts';
import { changeVolumes } from '../replica/change-volumes.ts';
import { wanted } from '../replica/core/wanted.ts';
import { readHoldings } from '../replica/holdings.ts';
import { isOnlyOn, seemsIntact } from '../replica/readability.ts';
import { scrubsPerFullCheck } from '../replica/scrub-fragments.ts';
import { sealBlock } from '../volume/stored-form.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { countLost } from './loss-search.ts';
import { findMissingSince } from './missing-copies.ts';
import { startMove } from './move-buckets.ts';
import { countUnderReplicated, repairAll } from './repair.ts';
import { scrub } from './scrubber.ts';

const whole = 'a0 b1 c2 d3 e4 f5';
const atOnce = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };
const ignore = () => undefined;

let site: PlacedFragments;
let findings: string[];

const job: JobControl = {
  signal: new AbortController().signal,
  expect: ignore,
  advance: ignore,
  waitFor: ignore,
  find: ({ where }) => void findings.push(where),
};

const lostObjects = async () => (await countLost(site.storage, job)).objects;
const shortBlocks = async () => countUnderReplicated(site.storage, await readHoldings(site.storage, job), job.signal);
const idsOf = (letters: string) => letters.split('').map((letter) => site.volume(letter).id);

beforeEach(async () => {
  site = await PlacedFragments.start();
  findings = [];
});

describe('the fragments of an aborted PUT', () => {
  beforeEach(async () => {
    await site.store('a0 b1');
    await site.plan('gbcdeh');
    await repairAll(site.storage, job);
    await scrub(site.storage, atOnce, { ...job, deep: true });
  });

  test('hold up no move, do not count in status, and are collected', async () => {
    expect(await site.move()).toBe(true);
    expect([await shortBlocks(), await lostObjects(), findings]).toEqual([0, 0, []]);
    const afterCollection = async () => {
      await site.storage.collector.collect();
      return [await site.places(), await site.queued()];
    };
    await expect.poll(afterCollection, { timeout: 10_000 }).toEqual(['', undefined]);
  });

  test('do not make the object count as lost when the PUT is repeated', async () => {
    await site.putObject();
    expect(await lostObjects()).toBe(0);
  });
});

describe('an object', () => {
  beforeEach(() => site.putObject());

  test('stays queued for a volume that is away, and is not read again until it returns', async () => {
    await site.erase('a0');
    await enqueueRepairs(site.storage.kv, [{ ...block, volumes: idsOf('a') }], 1);
    site.setState('b', 'lost');
    expect(await site.repairQueued()).toMatchObject({ left: 1 });
    expect(await site.queued()).toBe('b');
    expect(await site.repairQueued()).toMatchObject({ left: 0 });
    site.setState('b', 'active');
    await site.repairQueued();
    expect([await site.places(), await site.queued()]).toEqual([whole, undefined]);
  });

  test('counts once if it is queued and its copyset has holes', async () => {
    const lost = idsOf('efgh');
    await changeVolumes(site.storage.kv, (volumes) =>
      volumes.filter(({ id }) => lost.includes(id)).map((entry) => ({ ...entry, state: 'lost' })),
    );
    site.setState('efgh', 'lost');
    await site.storage.layouts.refresh(block.classId);
    expect(await shortBlocks()).toBe(1);
    await enqueueRepairs(site.storage.kv, [{ ...block, volumes: idsOf('ef') }], 1);
    expect(await shortBlocks()).toBe(1);
  });

  test('with a wrong fragment is converted after its repair, as the error says', async () => {
    const { storage } = site;
    const jobs = new Jobs(storage.repair.clock);
    const bucket = await storage.store.headBucket('models');
    const convert = () => jobs.finished(startMove(storage, jobs, bucket));
    await site.store('a0!');
    const placement = { classId: 3, copies: 3, writeQuorum: 2 };
    await placeBucket(storage.kv, 'models', { placement, stamp: storage.context.stamps.next().stamp });
    await expect(convert()).rejects.toThrow('tries again');
    expect(await lostObjects()).toBe(0);
    await site.repairQueued();
    await convert();
  });

  test('is lost with three fragments and a duplicate, but not with a misplaced fourth', async () => {
    site.setState('ab', 'lost');
    expect(await lostObjects()).toBe(0);
    site.setState('c', 'lost');
    await site.store('g3');
    expect(await lostObjects()).toBe(1);
    await site.store('h0');
    expect(await lostObjects()).toBe(0);
  });

  test('needs a volume only if fewer than four fragments would remain', async () => {
    const needs = (letter: string) =>
      isOnlyOn(
        site.storage,
        idsOf(letter).flatMap((id) => site.storage.registry.get(id) ?? []),
        block,
        {},
      );
    await site.erase('a0');
    expect(await needs('c')).toBe(false);
    await site.erase('b1');
    expect([await needs('c'), await needs('g')]).toEqual([true, false]);
  });

  test('is missing on a restored volume that has another of its fragments', async () => {
    const { revision: after } = await site.storage.kv.status();
    await site.putObject();
    await site.erase('a0');
    await site.store('a1');
    const [volumes, missing] = [new Set(idsOf('ab')), [{ ...block, volumes: idsOf('a') }]];
    expect(await findMissing(site.storage.repair)).toEqual(missing);
    expect(await findMissingSince(site.storage, { volumes, after, moving: [] }, {})).toMatchObject({ missing });
  });

  test('gets its damaged and missing fragments back after a scrub', async () => {
    await site.erase('a0');
    damage(site.storage, site.volume('f').id, site.address(5));
    await scrub(site.storage, atOnce, job);
    await site.repairQueued();
    expect(await site.places()).toBe(whole);
  });

  test('has its wrong fragments named and replaced by a deep scrub', async () => {
    await site.store('a0! f5!');
    await scrub(site.storage, atOnce, { ...job, deep: true });
    expect(findings).toEqual(idsOf('af').map((id) => `volume ${id}, block ${block.name}`));
    expect(await site.places()).toBe(whole);
  });

  test('is checked in full by exactly one of 64 ordinary scrubs', async () => {
    for (let scrubs = 0; scrubs < scrubsPerFullCheck; scrubs++) {
      await site.store('e4!');
      await scrub(site.storage, atOnce, job);
    }
    expect(findings).toHaveLength(1);
  });

  test('with three wrong fragments is reported as lost, and left as it is', async () => {
    await site.store('a0! b1! c2!');
    await scrub(site.storage, atOnce, { ...job, deep: true });
    await repairAll(site.storage, job);
    expect(await lostObjects()).toBe(1);
    expect(await site.places()).toBe('a0! b1! c2! d3 e4 f5');
  });
});

test('a repair queue that cannot be read is reported before the partitions have moved', async () => {
  await site.store(whole);
  await site.plan('gbcdef');
  const reported = Promise.withResolvers<unknown>();
  const target = site.volume('g');
  const slow = wrapVolume(target, { put: (...given) => reported.promise.then(() => target.put(...given)) });
  present(site.storage.registry.get(target.id), 'a volume').volume = slow;
  await site.storage.kv.commit({ put: [{ key: allRepairs.from, value: Uint8Array.of(0) }] });
  const repairing = repairAll(site.storage, job, { onQueuePass: reported.resolve });
  await expect(repairing).rejects.toBeDefined();
  expect(await reported.promise).toMatchObject({ code: 'format.damaged' });
});

test('a small block with only one parity fragment is not lost, and is repaired', async () => {
  const small = await putBlock(site.storage, 'models', 'small');
  const slots = wanted(await site.storage.layouts.current(small.classId), small.name).slice(0, 5);
  for (const { volume, address } of slots)
    await deleteBlock(volumeOf(site.storage, present(volume, 'a volume')), address);
  expect(await seemsIntact(site.storage, small, {})).toBe(true);
  await enqueueRepairs(site.storage.kv, [{ ...small, volumes: [] }], 1);
  expect(await site.repairQueued()).toMatchObject({ repaired: 1 });
});

test('the queue begins with the blocks that have the fewest spare fragments', async () => {
  for (const lacking of ['f', 'ab', '', 'f', 'ab', '']) {
    const small = await putBlock(site.storage, 'models', 'small');
    await enqueueRepairs(site.storage.kv, [{ ...small, volumes: idsOf(lacking) }], 1);
  }
  const entries = await Array.fromAsync(scanRepairQueue(site.storage.kv));
  const volume = site.volume('c');
  const stat = volume.stat.bind(volume);
  const order: unknown[] = [];
  volume.stat = (address, options) => {
    order.push(entries.find(({ record }) => record.name === address.name)?.record.volumes.length);
    return stat(address, options);
  };
  await site.repairQueued();
  expect(order).toEqual([2, 2, 1, 1, 0, 0]);
});

test('scrubs and comparisons skip a class that the catalog does not know', async () => {
  const stray = sealBlock([new Uint8Array(200)], 20);
  await site.volume('a').put(stray);
  damage(site.storage, site.volume('a').id, stray.address);
  await scrub(site.storage, atOnce, job);
  expect(await findMissing(site.storage.repair)).toEqual([]);
  expect(await Array.fromAsync(scanRepairQueue(site.storage.kv))).toEqual([]);
});
