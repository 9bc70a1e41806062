/** power-cuts.long.test.ts also cuts the power of single disks, and checks that a missing sync is found. */
import { expect, test } from 'vitest';
import { runPowerCuts } from './power-cuts.ts';
import { whyNoPowerDevice } from './power-device.ts';

const reason = await whyNoPowerDevice();

test.skipIf(reason !== undefined)(
  `a power cut of the whole machine loses nothing acknowledged${reason === undefined ? '' : ` (${reason})`}`,
  async () => {
    const report = await runPowerCuts({ place: 'the whole machine', cuts: 1, seed: 1 });
    expect(report.wrong).toEqual([]);
    expect(report.acknowledged).toBeGreaterThanOrEqual(20);
  },
  300_000,
);
