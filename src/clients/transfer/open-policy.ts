/** Keeps targets and `export` from putting a private repository where another service would serve it to strangers. */

import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { emptyContext, withValues } from '../../contracts/policy/action.ts';
import { effectOf, parsePolicy } from '../../contracts/policy/policy.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import type { S3Path } from '../s3/client.ts';
import { isDenied } from './denied.ts';
import type { Connection } from './transfer.ts';

/** Rejects with `conflict` if the bucket's policy may let strangers read the path. The error names the `outcome`. */
export async function refuseIfOpen(client: Connection, path: S3Path, outcome: string): Promise<void> {
  const policy = await client.getBucketSetting(path.bucket, 'policy').catch((error: unknown) => {
    if (!isDenied(error) && !isCopysetError(error, 'unsupported', 'not_found')) throw error;
    return undefined;
  });
  if (policy === undefined || !mayOpen(policy, path)) return;
  const problem = `the policy of ${path.bucket} at ${client.endpoint} could publish private repositories in the target`;
  const advice = 'let it allow "*" only the public prefixes, such as models/*';
  throw new CopysetError('conflict', `${problem}, so ${outcome}; ${advice}`);
}

/** A condition may hold for some strangers, and a policy that Copyset cannot read may allow anything. */
function mayOpen(text: string, resource: S3Path): boolean {
  try {
    const parsed = parsePolicy(text, resource.bucket, { isStored: true });
    const statements = parsed.statements
      .filter(({ effect, conditions }) => effect === 'Allow' || conditions.length === 0)
      .map((statement) => ({ ...statement, conditions: [] }));
    const context = Object.assign(withValues(emptyContext, emptyContext), { steps: new StepBudget() });
    const request = { action: 's3:GetObject', resource, principal: undefined, context } as const;
    return effectOf({ ...parsed, statements }, request) === 'Allow';
  } catch (error) {
    throwIfBug(error);
    return true;
  }
}
