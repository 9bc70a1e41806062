/** Says which checkpoint rules a bucket may have. features/checkpoints applies them. */
import { utf8 } from '../../base/bytes.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { CheckpointRule, CheckpointRuleChange } from './contract.ts';
import { parsePattern } from './pattern.ts';

/** What the rules depend on in the record of a bucket. A bucket with `writers` is multi-primary. */
type RuledBucket = {
  readonly name: string;
  readonly checkpointRules?: readonly CheckpointRule[] | undefined;
  readonly sites?: { readonly writers?: readonly unknown[] | undefined } | undefined;
};

/** The rules are part of the bucket's record, which every write compares. These limits keep them below 64 KiB. */
const maxRules = 100;
const maxTextBytes = 512;
const maxKeep = 1000;

/** Returns the rules after the change, or undefined if none is left. Throws `request.invalid` with the reason. */
export function changedRules(bucket: RuledBucket, change: CheckpointRuleChange): CheckpointRule[] | undefined {
  const pattern = 'put' in change ? change.put.pattern : change.remove;
  const others = (bucket.checkpointRules ?? []).filter((rule) => rule.pattern !== pattern);
  if ('remove' in change) return others.length === 0 ? undefined : others;
  const problem = problemOfPattern(pattern) ?? problemOfNumbers(change.put);
  if (problem !== undefined) throw new CopysetError('request.invalid', problem);
  if (bucket.sites?.writers !== undefined)
    throw new CopysetError(
      'request.invalid',
      `Bucket ${bucket.name} is multi-primary, so its writes have no single order, which checkpoint rules need. ` +
        `Use another bucket, or run ${cmd`copyset bucket replicate ${bucket.name} --no-multi-primary`}`,
    );
  if (others.length >= maxRules)
    throw new CopysetError('request.invalid', `A bucket has at most ${maxRules} checkpoint rules; combine some with *`);
  return [...others, change.put];
}

function problemOfPattern(text: string): string | undefined {
  if (utf8(text).byteLength > maxTextBytes || /[\p{Cc}\p{Cs}]/u.test(text))
    return `The pattern may have ${maxTextBytes} bytes, and no control characters`;
  parsePattern(text);
  return undefined;
}

function problemOfNumbers({ keep = 2, every = 1, sites = 1, graceMs = 0 }: CheckpointRule): string | undefined {
  for (const [name, value] of Object.entries({ keep, every, sites }))
    if (!Number.isSafeInteger(value) || value < 1) return `${name} must be a whole number from 1 on, not ${value}`;
  if (keep < 2) return 'keep must be at least 2, so that a job can fall back to the previous checkpoint';
  if (keep > maxKeep) return `keep must be at most ${maxKeep}; without it, the rule keeps all checkpoints`;
  if (!Number.isSafeInteger(graceMs) || graceMs < 0) return 'The grace period must be whole milliseconds, from 0 on';
  return undefined;
}

/** Throws `precondition_failed` if the bucket cannot become multi-primary because of its rules. */
export function requireNoRules({ name, checkpointRules }: RuledBucket): void {
  if (checkpointRules === undefined) return;
  throw new CopysetError(
    'precondition_failed',
    `Bucket ${name} cannot be multi-primary, because its checkpoint rules need a single order of writes. ` +
      `${cmd`copyset checkpoint rule s3://${name}`} lists them, and --off removes one`,
  );
}

export const patternOf = memoize((rule: CheckpointRule) => parsePattern(rule.pattern));
