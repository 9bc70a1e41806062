/** A job takes a last file for a whole checkpoint, so an undo restores it only after the other files. */
import { matchKey, parsePattern } from '../../../base/checkpoints/pattern.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';

/** Returns a function that names the last files of the checkpoint folders that contain a key. */
export function lastFileFinder({ checkpointRules = [] }: BucketRecord): (key: string) => string[] {
  const rules = checkpointRules.map(({ pattern, lastFile }) => ({ pattern: parsePattern(pattern), lastFile }));
  return (key) =>
    rules.flatMap(({ pattern, lastFile }) => {
      const match = matchKey(pattern, key);
      return match === undefined || lastFile === undefined ? [] : `${match.path}${lastFile}`;
    });
}
