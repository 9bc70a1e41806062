/** The work that one team has configured must hold up neither the thread nor the background work of other teams. */

import { expect, test } from 'vitest';
import { type Clock, systemClock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { currentTeam, runForTeam } from '../../../src/base/teams/current-team.ts';
import { checkpointCalls } from '../../../src/features/checkpoints/questions.ts';
import { Notifier } from '../../../src/features/events/notifier.ts';
import { trimQueue } from '../../../src/features/events/queues.ts';
import { changeBucket, scanBucketPage } from '../../../src/store/catalog/buckets.ts';
import { allEvents, eventCodec } from '../../../src/store/catalog/records/event.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { type Kv, withCommit } from '../../../src/store/kv/kv.ts';
import { changeBucket as changeSettings } from '../../../src/store/object/buckets.ts';
import type { BucketChange } from '../../../src/store/object/store.ts';
import { checkpointPassesOf } from '../../features/checkpoints/support.ts';
import { Receiver } from '../../features/events/receiver.ts';
import { bodyOf } from '../../support/bodies.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { putVersions } from '../../support/many-records.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';

const patiently = { timeout: 10_000, interval: 5 };
/** A round looks for new tasks without its usual pause. */
const eager: Clock = { ...systemClock, timer: (_, fire) => systemClock.timer(1, fire) };

async function start() {
  let wallMs = systemClock.wallMs();
  const storage = await startMemoryStorage({ volumes: 3, clock: { ...systemClock, wallMs: () => wallMs++ } });
  const { store, context } = storage;
  /** The first word of the bucket's name is its team. Its objects are `BUCKET/1`, `BUCKET/2` and so on. */
  const addBucket = async (name: string, change: BucketChange, objects = 2) => {
    await store.createBucket(name);
    await runForTeam(name.split('-')[0] ?? '', () =>
      changeSettings({ ...context, webhooks: ['hook'] }, name, { change }),
    );
    for (let at = 1; at <= objects; at++)
      await store.put(name, `${name}/${at}`, { headers: { metadata: {} }, body: bodyOf(Uint8Array.of(1)) });
  };
  const keysOf = async (name: string) =>
    (await store.list(name, { prefix: '', delimiter: '', after: '', limit: 10 })).objects.map(({ key }) => key);
  return { ...storage, addBucket, keysOf };
}

/** The deletes in the buckets of the team `busy` hang until the result is disposed. */
function withHangingDeletes(inner: Kv) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const charged: string[] = [];
  const kv = withCommit(inner, async (commit) => {
    if (commit.delete?.some((key) => Buffer.from(key).includes('busy-'))) {
      charged.push(currentTeam());
      await promise;
    }
    return inner.commit(commit);
  });
  return { kv, charged, [Symbol.dispose]: resolve };
}

test.each([
  ['checkpoint', checkpointPassesOf, 3, { checkpointRules: { put: { pattern: '*/', keep: 2, graceMs: 0 } } }],
  ['lifecycle', passesOf, 1, { lifecycle: lifecycleOf({ expireAtMs: 0 }) }],
])("a new %s rule is applied while another team's buckets never finish", async (_, passes, objects, change) => {
  const { context, addBucket, keysOf } = await start();
  const checkpoints = checkpointCalls(context);
  for (const name of [...[0, 1, 2, 3, 4, 5].map((at) => `busy-${at}`), 'quiet']) {
    await addBucket(name, name === 'quiet' ? {} : change, objects);
    if ('checkpointRules' in change)
      for (let step = 1; step <= objects; step++)
        await checkpoints.commitCheckpoint(name, { path: `${name}/${step}`, step });
  }
  using hanging = withHangingDeletes(context.kv);
  const round = passes({ ...context, kv: hanging.kv, clock: eager }).round();
  await expect.poll(() => hanging.charged, patiently).not.toEqual([]);
  await runForTeam('quiet', () => changeSettings(context, 'quiet', { change }));
  await expect.poll(() => keysOf('quiet'), patiently).not.toContain('quiet/1');
  expect(hanging.charged).toEqual(['busy']);
  hanging[Symbol.dispose]();
  await round;
  expect(await keysOf('busy-5')).not.toContain('busy-5/1');
});

test.each(['a/', '*/'])('a pass over 100 rules with 240 times %s pauses, and reads little', async (folder) => {
  const { context, addBucket } = await start();
  await addBucket('deep', {}, 0);
  await putVersions(
    context.kv,
    'deep',
    [0, 1].map((at) => `${at}/${'a/'.repeat(240)}1`),
  );
  const checkpointRules = Array.from({ length: 100 }, (_, at) => ({ pattern: `${at}/${folder.repeat(240)}` }));
  await changeBucket(context.kv, 'deep', (bucket) => ({ ...bucket, checkpointRules }));
  // Each read takes a millisecond on this clock.
  const reads = { all: 0, inIteration: 0, mostInIteration: 0 };
  const range: Kv['range'] = (query) => {
    if (reads.inIteration++ === 0) setImmediate(() => Object.assign(reads, { inIteration: 0 }));
    reads.all += 1;
    reads.mostInIteration = Math.max(reads.mostInIteration, reads.inIteration);
    return context.kv.range(query);
  };
  const kv = { ...withCommit(context.kv, (commit) => context.kv.commit(commit)), range };
  await checkpointPassesOf({ ...context, kv, clock: { ...systemClock, monotonicMs: () => reads.all } }).round();
  expect(reads.all).toBeLessThan(210);
  expect(reads.mostInIteration).toBeLessThan(30);
});

const notifications = [{ id: 'all', webhook: 'hook', arn: '', events: ['s3:ObjectCreated:*'] }];

test('a full queue drops only the events of the team that has the most, in however many buckets', async () => {
  const { kv, addBucket } = await start();
  for (const name of ['quiet', 'busy-1', 'busy-2', 'busy-3']) await addBucket(name, { notifications });
  const rules = { kv, webhook: 'hook', isConfigured: true, error: undefined, nowMs: 0 };
  await trimQueue({ ...rules, maxWaiting: 5, maxBytes: 1e6 }, {});
  const keys = (await collectRecords(kv, eventCodec, allEvents)).map(({ key }) => key);
  expect(keys).toEqual(['busy-2/2', 'busy-3/1', 'busy-3/2', 'quiet/1', 'quiet/2']);
});

test('events pass those of another team that overload the receiver', async () => {
  const { kv, addBucket } = await start();
  await addBucket('busy', { notifications }, 20);
  await addBucket('quiet', { notifications }, 1);
  await using receiver = await Receiver.start();
  receiver.statusFor = (event) => (event?.s3.bucket.name === 'busy' ? 503 : 200);
  const url = receiver.settings.webhooks.replace('hook=', '');
  const webhooks = [{ name: 'hook', url, secret: Buffer.from(receiver.secret.replace('whsec_', ''), 'base64') }];
  const facts = { isCoordinator: () => true, isCatalogOld: () => false };
  const deps = { kv, clock: systemClock, log: silentLog, sender: () => ({ region: 'r', accountId: '1' }) };
  const runner = new JobRunner({ ...deps, facts });
  await using stack = new AsyncDisposableStack();
  stack.adopt(new Notifier({ ...deps, ...facts, runner, webhooks, maxWaiting: 100 }), (each) => each.stop());
  await expect.poll(() => receiver.lines, patiently).toEqual(['ObjectCreated:Put quiet/1']);
});

test('the calls that every request or listing makes do not carry the rules of a bucket', async () => {
  const { store, kv, addBucket } = await start();
  await addBucket('busy', { notifications, lifecycle: lifecycleOf(...Array(1000).fill({ expireAfterDays: 1 })) }, 0);
  expect(JSON.stringify([await store.headBucket('busy'), await store.listBuckets()]).length).toBeLessThan(1000);
  expect(JSON.stringify(await Array.fromAsync(scanBucketPage(kv))).length).toBeLessThan(1000);
});
