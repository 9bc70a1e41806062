import { expect, test } from 'vitest';
import { sized } from '../../../support/size.ts';
import { expectMissingSyncFound } from './missing-sync.ts';
import { type PlaceName, places } from './places.ts';
import { runPowerCuts } from './power-cuts.ts';
import { whyNoPowerDevice } from './power-device.ts';

const reason = await whyNoPowerDevice();
const skipped = reason === undefined ? '' : ` (${reason})`;
const names = Object.keys(places) as PlaceName[];

test.skipIf(reason !== undefined).each(names)(`power cuts of %s lose nothing acknowledged${skipped}`, async (place) => {
  const report = await runPowerCuts({ place, cuts: sized({ sample: 1, full: 50 }), seed: 1 });
  expect(report.wrong).toEqual([]);
  expect(report.acknowledged).toBeGreaterThanOrEqual(20);
});

test.skipIf(reason !== undefined).each<PlaceName>(['a volume with data', 'a journal'])(
  `%s: a program without fdatasync is found${skipped}`,
  expectMissingSyncFound,
);
