import { afterAll, beforeAll, expect, test } from 'vitest';
import { bucket, MemorySource } from './memory-source.ts';
import { Elsewhere, type OutsideBucket } from './support.ts';

const rule = { put: { pattern: '*/step-{step}/', lastFile: '.metadata' } };
const steps = [800, 900, 1000, 1100];
const filesOf = (step: number) => ['a', 'b', '.metadata'].map((name) => `run/step-${step}/${name}`);

let elsewhere: Elsewhere;
beforeAll(async () => {
  elsewhere = await Elsewhere.start();
}, 120_000);
afterAll(() => elsewhere[Symbol.asyncDispose]());

/** Returns the changes that were sent since the last call, such as `PUT shard`. */
function takeChanges({ proxy }: OutsideBucket): string[] {
  return proxy.asked
    .splice(0)
    .filter(({ method, target }) => method !== 'HEAD' && target.includes('/step-'))
    .map(({ method, target }) => `${method} ${target.includes('.metadata') ? 'last' : 'shard'}`);
}

test.concurrent('a target gets checkpoints in order, and loses a last file before its shards', async () => {
  await using source = await MemorySource.start();
  const place = await elsewhere.bucket();
  for (const key of steps.flatMap(filesOf)) await source.put(key, 'first');
  await source.add({ url: place.url, deletes: true });
  await source.caughtUp();
  await elsewhere.client.changeCheckpointRules(place.bucket, rule);
  const { checkpoints } = await elsewhere.client.listCheckpoints(place.bucket, { prefix: '' });
  expect(checkpoints).toMatchObject(steps.map((step) => ({ step, state: 'complete', keptBecause: 'no-keep' })));

  await source.storage.store.changeBucket(bucket, { checkpointRules: rule });
  const catchUpAfter = async (change: (key: string) => Promise<unknown>) => {
    await source.crash();
    takeChanges(place);
    for (const key of filesOf(1100)) await change(key);
    source.elect();
    await source.caughtUp();
    return takeChanges(place);
  };
  expect(await catchUpAfter((key) => source.put(key, 'second'))).toEqual([
    'DELETE last',
    'PUT shard',
    'PUT shard',
    'PUT last',
  ]);
  expect(await catchUpAfter((key) => source.delete(key))).toEqual(['DELETE last', 'DELETE shard', 'DELETE shard']);
}, 120_000);

test.concurrent('a shard that cannot be copied holds back its last file, but no later step', async () => {
  await using source = await MemorySource.start();
  const place = elsewhere.directory();
  await place.write('run/step-800/a', 'of another program');
  for (const key of [800, 900].flatMap(filesOf)) await source.put(key, 'first');
  await source.add({ url: place.url });
  await source.caughtUp(2);
  expect((await source.uncopied())['run/step-800/.metadata']).toContain('run/step-800/a is not copied');
  await place.remove('run/step-800/a');
  await source.caughtUp();
  expect(Object.keys(await place.read())).toHaveLength(6);
}, 120_000);

test.concurrent('a target does not list a run again for each of its checkpoints', async () => {
  await using source = await MemorySource.start();
  const folders = 200;
  for (let at = 1; at <= folders; at++) await source.put(`table/${at}/_SUCCESS`, '');
  await source.add({ url: elsewhere.directory().url });
  await source.caughtUp();
  expect(source.recordsRead / folders).toBeLessThan(40);
}, 120_000);
