import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../base/random.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import {
  type Candidate,
  onReadEvent,
  orderCandidates,
  type ReadEffect,
  type ReadEvent,
  startReadRace,
} from './read-race.ts';

const [a, b, c] = ['a', 'b', 'c'] as VolumeId[] as [VolumeId, VolumeId, VolumeId];

/** The effects of each event in turn. */
function run(order: readonly VolumeId[], events: readonly ReadEvent[]): ReadEffect[][] {
  let race = startReadRace(order);
  return events.map((event) => {
    const step = onReadEvent(race, event);
    race = step.race;
    return [...step.effects];
  });
}

test('asks the next volume after a delay', () => {
  expect(run([a, b, c], [{ kind: 'begin' }, { kind: 'hedge-due', after: a }, { kind: 'hedge-due', after: b }])).toEqual(
    [
      [
        { kind: 'ask', volume: a },
        { kind: 'arm-hedge', after: a },
      ],
      [
        { kind: 'ask', volume: b },
        { kind: 'arm-hedge', after: b },
      ],
      [{ kind: 'ask', volume: c }],
    ],
  );
});

test('asks the next volume immediately after a failure', () => {
  expect(run([a, b, c], [{ kind: 'begin' }, { kind: 'failed', volume: a }, { kind: 'hedge-due', after: a }])).toEqual([
    expect.anything(),
    [
      { kind: 'ask', volume: b },
      { kind: 'arm-hedge', after: b },
    ],
    [],
  ]);
});

test('fails only when all volumes have failed, or immediately if there are none', () => {
  expect(run([], [{ kind: 'begin' }])).toEqual([[{ kind: 'give-up' }]]);
  const failures: ReadEvent[] = [a, b].map((volume) => ({ kind: 'failed', volume }));
  const effects = run([a, b], [{ kind: 'begin' }, { kind: 'hedge-due', after: a }, ...failures]);
  expect(effects.slice(2)).toEqual([[], [{ kind: 'give-up' }]]);
});

test('asks each volume at most once and fails at most once, after all have failed', async () => {
  const schedule = fc.array(fc.nat(), { minLength: 1, maxLength: 40 });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 6 }), schedule, (count, choices) => {
      const order = Array.from({ length: count }, (_, index) => `v${index}` as VolumeId);
      let race = startReadRace(order);
      const asked: VolumeId[] = [];
      const failed = new Set<VolumeId>();
      const armed: VolumeId[] = [];
      let gaveUp = 0;
      const happen = (event: ReadEvent) => {
        const step = onReadEvent(race, event);
        race = step.race;
        for (const effect of step.effects) {
          if (effect.kind === 'ask') asked.push(effect.volume);
          else if (effect.kind === 'arm-hedge') armed.push(effect.after);
          else gaveUp += 1;
        }
      };
      happen({ kind: 'begin' });
      for (const choice of choices) {
        const running = asked.filter((volume) => !failed.has(volume));
        if (gaveUp > 0) break;
        const due = choice % 2 === 0 ? armed.shift() : undefined;
        const loser = running[choice % running.length] as VolumeId;
        if (due !== undefined) happen({ kind: 'hedge-due', after: due });
        else {
          failed.add(loser);
          happen({ kind: 'failed', volume: loser });
        }
      }
      expect(new Set(asked).size).toBe(asked.length);
      expect(gaveUp).toBe(failed.size === count ? 1 : 0);
    }),
  );
});

function candidate(volume: VolumeId, set: Partial<Candidate> = {}): Candidate {
  return { volume, isLastResort: false, isUnreliable: false, inFlight: 0, latencyMs: 10, ...set };
}

test('unreliable volumes come last, and faster ones first', () => {
  const order = (...candidates: Candidate[]) => orderCandidates(candidates, seededRandom(1));
  expect(
    order(candidate(a, { isUnreliable: true, latencyMs: 1 }), candidate(b), candidate(c, { latencyMs: 5 })),
  ).toEqual([c, b, a]);
  expect(
    order(candidate(a, { inFlight: 3 }), candidate(b, { latencyMs: 30 }), candidate(c, { latencyMs: 50 })),
  ).toEqual([b, a, c]);
});

test('volumes that are not expected to have the block come last, however fast they are', () => {
  const holders = [candidate(a, { isUnreliable: true, latencyMs: 90 }), candidate(b, { latencyMs: 90 })];
  const others = [candidate(c, { isLastResort: true, latencyMs: 0 })];
  expect(orderCandidates([...others, ...holders], seededRandom(1))).toEqual([b, a, c]);
});

test('equal volumes share the load, and the order depends on the seed', () => {
  const firstOf = (seed: number) => orderCandidates([candidate(a), candidate(b), candidate(c)], seededRandom(seed))[0];
  const firsts = Array.from({ length: 300 }, (_, seed) => firstOf(seed));
  for (const volume of [a, b, c]) expect(firsts.filter((first) => first === volume).length).toBeGreaterThan(60);
  expect(firstOf(7)).toBe(firstOf(7));
});
