/** Changes of keys and roles count as made only when their command has succeeded. */
import type { Pod, Word } from './release.ts';

const unfinished = new Set<string>();

/**
 * Runs the command if it is due, or if it has failed in an earlier round. A change that another site has not confirmed
 * is in force here, so a comparison with the values would take it for done.
 */
export async function changeAccess(pod: Pick<Pod, 'change'>, isDue: boolean, words: readonly Word[]): Promise<void> {
  const command = JSON.stringify(words);
  if (isDue) unfinished.add(command);
  if (!unfinished.has(command)) return;
  await pod.change(...words);
  unfinished.delete(command);
}
