import { afterAll, beforeAll, expect, test } from 'vitest';
import { MemorySource } from './memory-source.ts';
import { Elsewhere, type OutsideBucket } from './support.ts';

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

test.concurrent('a target gets a last file after the rest of its folder, and loses it before', async () => {
  await using source = await MemorySource.start();
  const place = await elsewhere.bucket();
  for (const key of filesOf(1100)) await source.put(key, 'first');
  await source.add({ url: place.url, deletes: true });
  await source.caughtUp();
  expect(takeChanges(place)).toEqual(['PUT shard', 'PUT shard', 'PUT last']);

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

test.concurrent('a shard that cannot be copied holds back its last file, but no other one', async () => {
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

test.concurrent('a last file does not wait for the files that keep arriving in its folder', async () => {
  await using source = await MemorySource.start();
  const place = elsewhere.directory();
  for (const key of ['logs/0', 'logs/_SUCCESS']) await source.put(key, '');
  // Each commit of the copier adds a file, so the folder always has one that is not copied.
  let files = 0;
  source.afterCommit = async () => void (files < 100_000 && (await source.put(`logs/${++files}`, '')));
  await source.add({ url: place.url });
  await expect.poll(() => place.read(), { timeout: 60_000 }).toHaveProperty(['logs/_SUCCESS']);
  source.afterCommit = undefined;
}, 120_000);
