/** Makes sure that the sites of a run were as distant as its plan says. */
import type { World } from '../world.ts';

/** If this many losses are expected, only one run in a billion has none. */
const enoughExpectedLosses = 21;

export async function checkDistance({ deployment: { plan, network }, timeline }: World): Promise<void> {
  if (plan.distance === undefined) return;
  const { sent, lost } = await network.crossings();
  const sentence = `Of ${sent} packets between the sites and the arbiter, ${lost} were lost at random.`;
  timeline.say(sentence);
  const isTooFew = lost === 0 && (sent * plan.distance.lossPercent) / 100 >= enoughExpectedLosses;
  if (sent === 0 || isTooFew) timeline.report('test', sentence);
}
