/** The settings of a bucket that a restore or an undo creates from the record of an earlier one. */
import { fieldsFor } from './bucket-travel.ts';
import { type BucketRecord, lastingIdOf } from './records/bucket.ts';

/** Under another name than its own, the bucket grants no access. */
export function settingsUnder(name: string, saved: BucketRecord) {
  if (name === saved.name) return { ...fieldsFor('restore', saved), firstId: lastingIdOf(saved) };
  const policy = denialsFor(name, saved.policy);
  return { ...fieldsFor('renamedRestore', saved), policy, ownership: 'BucketOwnerEnforced' as const };
}

type Statement = Readonly<Record<string, unknown>>;

/**
 * Returns the statements of a stored policy that deny, for the bucket `name`, or undefined if there are none. Without
 * them, a key that may read all buckets could read the copy of what the original keeps from it.
 */
function denialsFor(name: string, policy: string | undefined): string | undefined {
  const parsed = JSON.parse(policy ?? '{}') as { readonly Statement?: Statement | Statement[] };
  const rename = (arn: unknown) => String(arn).replace(/^arn:aws:s3:::[^/*]+/, `arn:aws:s3:::${name}`);
  const denials = [parsed.Statement ?? []].flat().filter(({ Effect }) => Effect === 'Deny');
  const Statement = denials.map((statement) => {
    const element = 'Resource' in statement ? 'Resource' : 'NotResource';
    return { ...statement, [element]: [statement[element]].flat().map(rename) };
  });
  return Statement.length === 0 ? undefined : JSON.stringify({ ...parsed, Statement });
}
