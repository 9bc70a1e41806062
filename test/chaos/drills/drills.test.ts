import { expect, test } from 'vitest';
import { faults } from '../faults/faults.ts';
import { moments } from '../faults/moments.ts';
import { anywhere } from '../faults/places.ts';
import { allDrills } from './drills.ts';

const drills = allDrills();

test('every variant of every fault has a drill, on deployments that fit', () => {
  for (const [name, { variants = [''], fits = () => true }] of Object.entries(faults)) {
    const own = drills.filter(({ steps }) => steps.some((step) => step.kind === 'fault' && step.name === name));
    const dealt = own.flatMap(({ steps }) => steps.filter((step) => step.name === name).map(({ variant }) => variant));
    expect(dealt, name).toEqual(expect.arrayContaining([...variants]));
    for (const { drill, deployment } of own) expect(fits(deployment), drill).toBe(true);
  }
});

test('the drills strike at every moment, and at every place that can be simulated', () => {
  const dealt = drills.flatMap(({ steps }) => steps.flatMap(({ place, moment }) => [place, moment]));
  const places = anywhere.filter((place) => !['any node', 'PostgreSQL', 'balancer'].includes(place));
  expect(dealt).toEqual(expect.arrayContaining([...Object.keys(moments), ...places]));
});

test('a name identifies a drill', () => {
  expect(new Set(drills.map(({ drill }) => drill)).size).toBe(drills.length);
});
