import { describe, expect, test } from 'vitest';
import { segmentHeaderBytes } from '../segment/format.ts';
import { needsCompaction, paddingOfRewrite, pickVictim } from './compactor.ts';

const bounds = { maxGarbageShare: 0.5, minGarbageBytes: 100 };

describe('compaction is needed', () => {
  test.each([
    [{ garbageBytes: 100, neededBytes: 0 }, false],
    [{ garbageBytes: 101, neededBytes: 0 }, true],
    [{ garbageBytes: 500, neededBytes: 1000 }, false],
    [{ garbageBytes: 501, neededBytes: 1000 }, true],
  ])('with %j: %s', (bytes, expected) => {
    expect(needsCompaction(bytes, bounds)).toBe(expected);
  });
});

describe('the segment to compact', () => {
  function segments(...garbageAndLive: readonly (readonly [garbage: number, live: number])[]) {
    return garbageAndLive.map(([garbage, liveBytes], at) => ({
      segment: at + 1,
      bytes: segmentHeaderBytes + garbage + liveBytes,
      sidecarBytes: 0,
      sealed: true,
      liveBytes,
    }));
  }
  const nobody = () => false;
  const paddingOf = () => 0;

  test('is the one with most garbage', () => {
    const all = segments([10, 1000], [300, 1000], [200, 0]);
    expect(pickVictim(all, { minShare: 0, avoided: nobody, paddingOf })?.segment).toBe(2);
    expect(pickVictim(all, { minShare: 0, avoided: ({ segment }) => segment === 2, paddingOf })?.segment).toBe(3);
  });

  test('does not exist with little or no garbage', () => {
    expect(pickVictim([], { minShare: 0, avoided: nobody, paddingOf })).toBeUndefined();
    expect(pickVictim(segments([0, 1000]), { minShare: 0, avoided: nobody, paddingOf })).toBeUndefined();
    expect(pickVictim(segments([60, 1000]), { minShare: 1 / 16, avoided: nobody, paddingOf })).toBeUndefined();
    expect(pickVictim(segments([80, 1000]), { minShare: 1 / 16, avoided: nobody, paddingOf })?.segment).toBe(1);
  });

  test('is none whose rewrite would create as much padding as it removes garbage', () => {
    const padding = paddingOfRewrite({ groupBytes: 1000, maxPaddingBytes: 100 });
    const need = { minShare: 0, avoided: nobody, paddingOf: padding };
    expect([0, 1, 1000, 1001].map(padding)).toEqual([0, 400, 400, 500]);
    expect(pickVictim(segments([400, 900]), need)).toBeUndefined();
    expect(pickVictim(segments([401, 900]), need)?.segment).toBe(1);
    expect(pickVictim(segments([1, 0]), need)?.segment).toBe(1);
  });
});
