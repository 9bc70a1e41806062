/** How many seeds, rounds or objects a test uses. `npm run test:long` runs the test files that import this one. */

/**
 * Returns `full` in `npm run test:long`, and `sample` in every other run.
 *
 * @throws RangeError unless 1 ≤ sample ≤ full. A size may vary, but it must not make a test disappear.
 */
export function sized({ sample, full }: { readonly sample: number; readonly full: number }): number {
  if (!(sample >= 1 && sample <= full))
    throw new RangeError(`The sample is ${sample}, but it must be between 1 and the full size, ${full}.`);
  return process.env.TEST_SIZE === 'full' ? full : sample;
}
