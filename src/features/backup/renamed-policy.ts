/** The policy of a bucket that is restored under another name. */

type Statement = Readonly<Record<string, unknown>>;

/**
 * Returns the statements of a stored policy that deny, for the bucket `name`, or undefined if there are none. Without
 * them, a key that may read all buckets could read the copy of what the original keeps from it.
 */
export function denialsFor(name: string, policy: string | undefined): string | undefined {
  const parsed = JSON.parse(policy ?? '{}') as { readonly Statement?: Statement | Statement[] };
  const rename = (arn: unknown) => String(arn).replace(/^arn:aws:s3:::[^/*]+/, `arn:aws:s3:::${name}`);
  const denials = [parsed.Statement ?? []].flat().filter(({ Effect }) => Effect === 'Deny');
  const Statement = denials.map((statement) => {
    const element = 'Resource' in statement ? 'Resource' : 'NotResource';
    return { ...statement, [element]: [statement[element]].flat().map(rename) };
  });
  return Statement.length === 0 ? undefined : JSON.stringify({ ...parsed, Statement });
}
