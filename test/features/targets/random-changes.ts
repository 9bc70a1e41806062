/**
 * Changes a bucket at random while its target fails and its coordinators crash or are deposed. The watermark is
 * compared with the target all the time, and both sides must be equal at the end.
 */
import { rename } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, vi } from 'vitest';
import { CopysetError } from '../../../src/base/errors.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { readAll } from '../../support/bodies.ts';
import { bucket, MemorySource } from './memory-source.ts';
import { type Elsewhere, isBucket, type Outside, patiently } from './support.ts';

const keys = ['a', 'b', 'c', 'd/e', 'd/f', 'd/g/h', 'i/j'];

/** The states that each key has had, and when each was certainly replaced. Undefined means deleted. */
type History = Map<string, { readonly text: string | undefined; untilMs: number }[]>;

export async function runRandomChanges(elsewhere: Elsewhere, seed: number, steps: number): Promise<void> {
  const random = seededRandom(seed);
  await using source = await MemorySource.start();
  const place: Outside = seed % 2 === 0 ? elsewhere.directory() : await elsewhere.bucket();
  const history: History = new Map(keys.map((key) => [key, [{ text: undefined, untilMs: Number.POSITIVE_INFINITY }]]));
  await place.write('d/foreign', 'theirs');
  await source.add({ url: place.url, deletes: true });
  for (let step = 0; step < steps; step++) {
    const key = pick(random, keys);
    await change(source, key, `${step}`.padStart(4), random);
    const text = await currentText(source, key);
    for (const state of history.get(key) ?? []) state.untilMs = Math.min(state.untilMs, Date.now());
    history.get(key)?.push({ text, untilMs: Number.POSITIVE_INFINITY });
    if (random.integer(8) === 0) await disturb(source, place, random);
    await sleep(random.integer(60));
    if (step % 4 === 0) await checkWatermark(source, place, history);
  }
  source.afterCommit = undefined;
  if (isBucket(place)) place.proxy.decide = () => undefined;
  await source.caughtUp();
  const last = [...history].flatMap(([key, states]) =>
    states.slice(-1).flatMap(({ text }) => (text ? [[key, text]] : [])),
  );
  const expected = { ...Object.fromEntries(last), 'd/foreign': 'theirs' };
  expect(await place.read()).toEqual(expected);
  if (isBucket(place)) await place.proxy.deliverLate();
  await vi.waitFor(async () => expect(await place.read()).toEqual(expected), patiently);
}

async function change(source: MemorySource, key: string, text: string, random: Random): Promise<void> {
  const { store } = source.storage;
  if (random.integer(20) === 0)
    await store.changeBucket(bucket, { versioning: pick(random, ['enabled', 'suspended']) });
  const kind = random.integer(6);
  if (kind < 4) await source.put(key, text);
  else if (kind === 4) await source.delete(key);
  else {
    // Removing the newest version brings back an older one.
    const query = { prefix: key, delimiter: '', after: undefined, limit: 1 };
    await source.delete(key, (await store.listVersions(bucket, query)).versions[0]?.versionId);
  }
}

async function currentText({ storage }: MemorySource, key: string): Promise<string | undefined> {
  const reader = await storage.store.get(bucket, key).catch(() => undefined);
  return reader && (await readAll(reader)).toString();
}

async function disturb(source: MemorySource, place: Outside, random: Random): Promise<void> {
  const kind = pick(random, ['crash', 'lose log', 'depose', 'lose commit', 'fail', 'fail', 'fail'] as const);
  if (kind === 'crash') await source.crash();
  if (kind === 'lose log') return await source.loseLog();
  if (kind === 'lose commit') {
    source.afterCommit = () => {
      source.afterCommit = undefined;
      return Promise.reject(new CopysetError('kv.unknown_outcome', 'the connection was lost'));
    };
  } else if (kind !== 'fail') source.elect();
  else if (isBucket(place)) {
    const fault = pick(random, ['throttle', 'full', 'deny', 'lose', 'cut and late'] as const);
    place.proxy.next(1 + random.integer(8), fault, ({ method, target }) => method !== 'HEAD' && !target.includes('?'));
  } else {
    await rename(place.url, `${place.url}-away`);
    await sleep(random.integer(300));
    await rename(`${place.url}-away`, place.url);
  }
}

/** No key may be in a state that had been replaced before the watermark. */
async function checkWatermark(source: MemorySource, place: Outside, history: History): Promise<void> {
  const { watermarkMs = 0 } = (await source.status()) ?? {};
  // An object can disappear between the listing and the read.
  const found = await vi.waitFor(() => place.read(), patiently);
  for (const [key, states] of history) {
    const allowed = states.filter(({ untilMs }) => untilMs >= watermarkMs).map(({ text }) => text);
    expect(allowed, `${key} at the watermark ${watermarkMs}`).toContain(found[key]);
  }
}
