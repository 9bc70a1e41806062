/** Tells the operator what restored buckets no longer do. It compares records, so a repeated restore says the same. */

import { isCodedClass } from '../../base/erasure-code.ts';
import { type BucketRecord, classOf } from '../../store/catalog/records/bucket.ts';
import { isReplicated, mayLackVersions } from '../../store/catalog/replicated.ts';

export type BucketPair = { readonly saved: BucketRecord; readonly restored: BucketRecord };

type Loss = { readonly applies: (pair: BucketPair) => boolean; readonly describe: (buckets: string) => string };

const hasEnabledRule = ({ lifecycle }: BucketRecord) => lifecycle?.rules.some(({ isEnabled }) => isEnabled) === true;
const prunes = ({ checkpointRules = [] }: BucketRecord) => checkpointRules.some(({ keep }) => keep !== undefined);
const isCoded = (bucket: BucketRecord) => isCodedClass(classOf(bucket));

const losses: readonly Loss[] = [
  {
    applies: ({ saved }) => mayLackVersions(saved),
    describe: (buckets) =>
      `Objects may be missing from ${buckets}, because the backup was made while the site's copy was being scanned ` +
      'or was out of date. Prefer another snapshot, or the backups of another site.',
  },
  {
    applies: ({ saved, restored }) =>
      hasEnabledRule(saved) && restored.lifecycle !== undefined && !hasEnabledRule(restored),
    describe: (buckets) =>
      `The lifecycle rules of ${buckets} are disabled, so that they do not delete what was restored. Nothing expires ` +
      'there until you enable them with PutBucketLifecycleConfiguration.',
  },
  {
    applies: ({ saved, restored }) => prunes(saved) && restored.checkpointRules !== undefined && !prunes(restored),
    describe: (buckets) =>
      `The checkpoint rules of ${buckets} have no --keep, so that they do not delete what was restored. Set it again ` +
      'with `copyset checkpoint rule`.',
  },
  {
    applies: ({ saved, restored }) => isReplicated(saved) && !isReplicated(restored),
    describe: (buckets) => `No other site has a replica of ${buckets}; see \`copyset bucket replicate\`.`,
  },
  {
    applies: ({ saved, restored }) => isCoded(saved) && !isCoded(restored),
    describe: (buckets) =>
      `The store keeps whole copies of ${buckets}, but the original had an erasure code; see ` +
      '`copyset bucket placement`.',
  },
  {
    applies: ({ saved, restored }) => !isCoded(saved) && restored.copies < saved.copies,
    describe: (buckets) => `The store keeps fewer copies of ${buckets} than the original had.`,
  },
  {
    applies: ({ saved, restored }) => saved.objectLock !== undefined && restored.objectLock === undefined,
    describe: (buckets) => `Object lock is off in ${buckets}, so the restored objects have no retention or legal hold.`,
  },
];

const maxNamedBuckets = 10;

export function describeLostSettings(pairs: readonly BucketPair[]): string[] {
  return losses.flatMap(({ applies, describe }) => {
    const names = pairs.filter(applies).map(({ restored }) => restored.name);
    const more = names.length > maxNamedBuckets ? ` and ${names.length - maxNamedBuckets} more` : '';
    const noun = names.length === 1 ? 'bucket' : 'buckets';
    return names.length === 0 ? [] : describe(`${noun} ${names.slice(0, maxNamedBuckets).join(', ')}${more}`);
  });
}
