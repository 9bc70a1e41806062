/** Searches for a shorter list of steps that still fails (Zeller and Hildebrandt, "delta debugging", 2002). */

/** Removing a step changes the timing of the later ones, so the result may be longer than necessary. */
export async function shrink<Step>(
  steps: readonly Step[],
  maxTries: number,
  fails: (steps: readonly Step[]) => Promise<boolean>,
): Promise<readonly Step[]> {
  let shortest = steps;
  const tried = new Set<string>();
  for (let size = Math.ceil(steps.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (let end = shortest.length; end > 0; end -= size) {
      const candidate = shortest.filter((_, at) => at < end - size || at >= end);
      const name = candidate.map((step) => steps.indexOf(step)).join();
      if (candidate.length === 0 || tried.has(name)) continue;
      if (tried.add(name).size > maxTries) return shortest;
      if (await fails(candidate)) shortest = candidate;
    }
  }
  return shortest;
}
