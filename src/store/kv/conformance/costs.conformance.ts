/** Checks the costs that kv.ts states, by comparing the work of each call in a small and in a large store. */
import { expect } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import type { Commit, Kv } from '../kv.ts';
import { put, putOne } from './support.conformance.ts';

export type Meter = {
  /** Returns the work that the database has done so far, in any unit. */
  readonly read: () => Promise<number>;
  /** Less work than this cannot be told from noise. */
  readonly resolution: number;
  /** Does what the database would soon do by itself about deleted keys. */
  readonly cleanUp?: () => Promise<unknown>;
};

/** A call that visits the whole store costs twenty times as much. */
const allowedFactor = 4;
const callsPerRound = 20;
/** One cheap round suffices, because background work can only add to a measurement. */
const maxRounds = 10;

const keyAt = (at: number) => utf8(`k${String(at).padStart(8, '0')}`);
const all = { from: utf8('k'), to: utf8('l') };
const gap = { from: utf8('b'), to: utf8('c') };

const calls: Readonly<Record<string, (kv: Kv) => Promise<unknown>>> = {
  get: (kv) => kv.get(keyAt(7)),
  'the first entry': (kv) => kv.range({ ...all, limit: 1 }),
  'a page': (kv) => kv.range({ ...all, limit: 100 }),
  'a page without an upper bound': (kv) => kv.range({ from: all.from, limit: 100 }),
  'an empty range': (kv) => kv.range({ ...gap, limit: 100 }),
  commit: (kv) => putOne(kv, 'a'),
  'an expected empty range': (kv) => kv.commit({ expect: [{ kind: 'empty-range', ...gap }], put: [put('a', '')] }),
  status: (kv) => kv.status(),
  changes: async (kv) => kv.changes((await kv.status()).trimmedTo, 1),
  'a short trim': async (kv) => kv.trim((await kv.status()).trimmedTo + 1),
};

/** `kv` must be empty, and the only user of what `meter` measures. */
export async function expectStatedCosts(kv: Kv, meter: Meter, smallSize = 10_000): Promise<void> {
  const sizes = { small: smallSize, large: 20 * smallSize };
  const write = (keys: readonly Uint8Array[]) => ({ put: keys.map((key) => ({ key, value: new Uint8Array(40) })) });
  // Databases plan their queries at the first call, while the store is empty.
  for (const call of Object.values(calls)) await call(kv);
  await commitRange(kv, { from: 0, to: sizes.small }, write);
  const allowed = new Map<string, number>();
  for (const [name, call] of Object.entries(calls)) {
    const work = Math.min(await measure(meter, () => call(kv)), await measure(meter, () => call(kv)));
    allowed.set(name, allowedFactor * Math.max(work, meter.resolution));
  }
  const expectSameCosts = async (when: string) => {
    for (const [name, call] of Object.entries(calls)) {
      const limit = allowed.get(name) ?? 0;
      let work = Number.POSITIVE_INFINITY;
      for (let round = 0; round < maxRounds && work > limit; round++) work = await measure(meter, () => call(kv));
      expect.soft(work, `${name}, ${when}`).toBeLessThanOrEqual(limit);
    }
  };
  await commitRange(kv, { from: sizes.small, to: sizes.large }, write);
  await expectSameCosts('in a large store');
  await commitRange(kv, { from: 0, to: sizes.large - sizes.small }, (keys) => ({ delete: keys }));
  await kv.trim(await putOne(kv, 'a'));
  for (let at = 0; at < maxRounds * callsPerRound; at++) await putOne(kv, 'a');
  await meter.cleanUp?.();
  await expectSameCosts('after most keys were deleted');
}

async function measure(meter: Meter, call: () => Promise<unknown>): Promise<number> {
  const before = await meter.read();
  for (let at = 0; at < callsPerRound; at++) await call();
  return (await meter.read()) - before;
}

async function commitRange(
  kv: Kv,
  { from, to }: Record<'from' | 'to', number>,
  commitOf: (keys: readonly Uint8Array[]) => Commit,
): Promise<void> {
  for (let first = from; first < to; first += 100)
    await kv.commit(commitOf(Array.from({ length: 100 }, (_, at) => keyAt(first + at))));
}
