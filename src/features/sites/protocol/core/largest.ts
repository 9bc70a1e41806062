/** Decides who gives way when the buckets of a site exceed a limit that they share. */

/** The status warns when this part of a limit is used. */
export const warningRatio = 0.5;

/** Returns the fewest owners without which the sizes add up to at most `maxBytes`, the largest first. */
export function largestBeyond<Owner>(sizes: Iterable<readonly [Owner, number]>, maxBytes: number): Owner[] {
  const beyond: Owner[] = [];
  let total = 0;
  for (const [owner, bytes] of [...sizes].sort(([, left], [, right]) => left - right)) {
    total += bytes;
    if (total > maxBytes) beyond.push(owner);
  }
  return beyond.reverse();
}
