import { describe, expect, test } from 'vitest';
import { isFullRun, shareOf } from '../../../tools/long-share.ts';
import { simulateRuns } from './simulate-runs.ts';

const seeds = shareOf(3_000, 40);

describe.skipIf(!isFullRun)('only in a full run', () => {
  test(`${seeds} stores of six lives each lose nothing that was acknowledged`, async () => {
    const counts = await simulateRuns({ first: 1_000, seeds, lives: 6, operations: 30 });
    expect(Object.entries(counts).filter(([, times]) => times === 0)).toEqual([]);
  });
});
