import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import type { CheckpointRule } from '../../../src/contracts/checkpoints/contract.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { minColdBytes } from '../../../src/store/catalog/lifecycle/rules.ts';
import { classOf } from '../../../src/store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { checkpointPassesOf, commitStep, jobStore, putFiles, putRule } from './support.ts';

const weights = (step: number) => `run/step-${step}/weights`;

async function start(rule: Partial<CheckpointRule>) {
  const time = { wallMs: systemClock.wallMs(), monotonicMs: 0 };
  const clock = { ...systemClock, wallMs: () => time.wallMs++, monotonicMs: () => time.monotonicMs };
  const { services, context, kv } = await startMemoryStorage({ volumes: 3, clock });
  const store = jobStore(services);
  await store.createBucket('runs');
  await changeBucket(kv, 'runs', (bucket) => ({
    ...bucket,
    cold: { classId: classOf(bucket), copies: bucket.copies },
  }));
  await putRule(store, { cold: true, ...rule });
  const passes = checkpointPassesOf(context);
  const { id } = (await findBucket(kv, 'runs')).record;
  const versions = () => Array.fromAsync(scanRecords(kv, versionCodec, versionsIn(id)));
  return {
    store,
    versions,
    save: async (...steps: number[]) => {
      for (const step of steps) {
        await putFiles(store, [weights(step)], minColdBytes);
        await putFiles(store, [`run/step-${step}/small`], minColdBytes - 1);
        await commitStep(store, step);
      }
    },
    passAfter: (ms = 0) => {
      time.monotonicMs += ms;
      return passes.round();
    },
    coldKeys: async () => (await versions()).filter(({ record }) => record.isCold).map(({ record }) => record.key),
    listed: async () => (await store.listCheckpoints('runs', { prefix: 'run/' })).checkpoints,
  };
}

test('the large committed files of all but the newest checkpoint become cold, once', async () => {
  const { store, save, passAfter, coldKeys, listed, versions } = await start({ keep: undefined });
  await save(1, 2, 3);
  await putFiles(store, ['run/step-1/later', weights(4)], minColdBytes);
  const before = await listed();
  expect(before.map(({ isCold }) => isCold)).toEqual([undefined, true, true]);
  await passAfter();
  expect(await coldKeys()).toEqual([weights(1), weights(2)]);
  expect(await listed()).toEqual(before);
  const stored = await versions();
  await passAfter(60_000);
  expect(await versions()).toEqual(stored);
});

test('the checkpoint from which a job resumes stays, also if it is not the newest', async () => {
  const { store, save, passAfter, coldKeys } = await start({ keep: undefined });
  await save(1, 2, 3);
  await putFiles(store, [weights(3)], minColdBytes, 1);
  await passAfter();
  expect(await coldKeys()).toEqual([weights(1)]);
});

test('nothing moves while a job could not resume, or the newest checkpoint is in too few sites', async () => {
  const broken = await start({ keep: undefined });
  await broken.save(1, 2, 3);
  await putFiles(broken.store, [weights(2), weights(3)], minColdBytes, 1);
  const alone = await start({ keep: undefined, sites: 2 });
  await alone.save(1, 2);
  for (const { passAfter, coldKeys } of [broken, alone]) {
    await passAfter();
    expect(await coldKeys()).toEqual([]);
  }
});

test('a due checkpoint stays where it is, and the move of a successor does not delay its deletion', async () => {
  const { save, passAfter, coldKeys, listed } = await start({ every: 10, graceMs: 60_000 });
  await save(10, 11, 12, 13);
  await passAfter();
  expect(await coldKeys()).toEqual([weights(10), weights(12)]);
  await passAfter(60_000);
  expect((await listed()).map(({ step }) => step)).toEqual([13, 12, 10]);
});
