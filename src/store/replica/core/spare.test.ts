import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { holdersOfSlot, type Slot } from '../../layout/layout.ts';
import { spare } from './spare.ts';

const nodes = ['a', 'b', 'c', 'd'];
const domainOf = (id: VolumeId) => id.slice(0, 1);
const counts = (id: VolumeId) => id !== 'a1';
const holder = fc.constantFrom(undefined, ...nodes.flatMap((node) => [1, 2, 3].map((n) => `${node}${n}` as VolumeId)));

/** Tries every set of failed nodes. */
function trueSpare(slots: readonly Slot[], needed: number): number {
  const whole = slots.filter(({ volume, earlier }) => ![volume, ...earlier].includes(undefined)).map(holdersOfSlot);
  const sets = Array.from({ length: 2 ** nodes.length }, (_, bits) => nodes.filter((_node, at) => (bits >> at) & 1));
  const left = (failed: string[]) =>
    whole.filter((ids) => ids.every((id) => counts(id) && !failed.includes(domainOf(id))));
  return Math.min(...sets.filter((failed) => left(failed).length < needed).map(({ length }) => length)) - 1;
}

test.each([0, 2])('with up to %i earlier holders, spare promises no more than is true', async (maxLength) => {
  const rows = fc.array(fc.record({ volume: holder, earlier: fc.array(holder, { maxLength }) }), { minLength: 4 });
  const property = fc.property(rows, fc.integer({ min: 1, max: 5 }), (slots, needed) => {
    const [found, truth] = [spare(slots, { needed, counts, domainOf }), trueSpare(slots, needed)];
    if (maxLength === 0 || truth <= 0) expect(found).toBe(truth);
    else expect(found).toBeLessThanOrEqual(truth);
  });
  await fc.assert(property, { numRuns: 300 });
});
