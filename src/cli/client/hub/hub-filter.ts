/** Chooses among the files of a repository. */
import type { Values } from '../options/table.ts';

type Filters = Values<'exclude' | 'include'>;

/**
 * In `hf download`, --include alone means only those files. By the rules of the AWS CLI it would have no effect, and
 * fetch the weights in all their formats.
 */
export function onlyIncluded({ exclude, include }: Filters): Filters {
  const isAlone = include.length > 0 && exclude.length === 0;
  return { include, exclude: isAlone ? [{ pattern: '*', position: -1 }] : exclude };
}
