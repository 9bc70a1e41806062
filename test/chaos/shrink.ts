/** Searches for a shorter list of steps that still fails (Zeller and Hildebrandt, "delta debugging", 2002). */

/** Real processes do not repeat themselves exactly, so the result may be longer than necessary. */
export async function shrink<Step>(
  steps: readonly Step[],
  maxTries: number,
  fails: (steps: readonly Step[]) => Promise<boolean>,
): Promise<readonly Step[]> {
  let shortest = steps;
  let tries = 0;
  for (let size = Math.ceil(steps.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (let end = shortest.length; end > 0; end -= size) {
      const candidate = shortest.filter((_, at) => at < end - size || at >= end);
      if (candidate.length === 0) continue;
      if (tries++ === maxTries) return shortest;
      if (await fails(candidate)) shortest = candidate;
    }
  }
  return shortest;
}
