/** Runs the steps of a scrub that follow the verification, for all volumes of a site in memory. */
import type { RepairEntry } from '../../src/store/catalog/repair-queue.ts';
import { Comparison } from '../../src/store/replica/compare-partitions.ts';
import { removeExtraCopies, type ScrubContext } from '../../src/store/replica/scrub.ts';

export async function findMissing(context: ScrubContext): Promise<RepairEntry[]> {
  const sources = context.registry.answering().map(({ id }) => id);
  const missing: RepairEntry[] = [];
  await new Comparison(context, { includes: () => true, sources }).run(async (batch) => void missing.push(...batch));
  return missing;
}

export async function removeAllExtras(context: ScrubContext): Promise<void> {
  for (const volume of context.registry.answering()) await removeExtraCopies(context, volume);
}
