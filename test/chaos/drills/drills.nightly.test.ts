import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { launch } from '../launch.ts';
import { describeFailure } from '../report.ts';
import { allDrills } from './drills.ts';

for (const drill of allDrills().filter(({ backend }) => backend === 'simulated')) {
  test(`the drill "${drill.drill}" takes effect, and all promises hold`, { timeout: 20 * 60_000 }, async ({
    signal,
  }) => {
    const result = await launch(drill, undefined, signal);
    expect(result.findings, await describeFailure(drill, result)).toEqual([]);
    await rm(result.folder, { recursive: true });
  });
}
