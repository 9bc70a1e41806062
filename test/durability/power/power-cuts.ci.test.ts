import { describe, expect, test, vi } from 'vitest';
import { expectMissingSyncFound } from './missing-sync.ts';
import { type PlaceName, places } from './places.ts';
import { runPowerCuts } from './power-cuts.ts';
import { whyNoPowerDevice } from './power-device.ts';

vi.setConfig({ testTimeout: 300_000 });

const reason = await whyNoPowerDevice();
const names = Object.keys(places) as PlaceName[];

describe.skipIf(reason !== undefined)(`the power is cut${reason === undefined ? '' : ` (${reason})`}`, () => {
  test.each(names)('%s: nothing acknowledged is lost', async (place) => {
    const report = await runPowerCuts({ place, cuts: 1, seed: 1 });
    expect(report.wrong).toEqual([]);
    expect(report.acknowledged).toBeGreaterThanOrEqual(20);
  });

  // power-cuts.long.test.ts checks the other places, too.
  test('a program without fdatasync is found', () => expectMissingSyncFound('a volume with data'));
});
