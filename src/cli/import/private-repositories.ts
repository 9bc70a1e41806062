/** Copyset keeps private repositories from anonymous clients, whatever a policy says. Other services do not. */
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { privateRoots } from '../../clients/hub/format/layout.ts';
import type { S3Path } from '../../clients/s3/client.ts';
import { isDenied } from '../../clients/transfer/denied.ts';
import { firstObject } from '../../clients/transfer/first-object.ts';
import type { Connection } from '../../clients/transfer/transfer.ts';
import { unlessMissingOrDenied } from '../../clients/transfer/uploaded-parts.ts';
import { emptyContext } from '../../store/access/action.ts';
import { decide } from '../../store/access/decide.ts';
import { parsePolicy } from '../../store/access/policy.ts';
import { prefixBelow } from '../s3-location.ts';

type Export = { readonly source: Connection; readonly target: Connection; readonly from: S3Path; readonly to: S3Path };

/** Rejects with `conflict` if the policy of the target, or the one that it would get, opens a private repository. */
export async function refuseToPublish({ source, target, from, to }: Export, copiesPolicy: boolean): Promise<void> {
  const folder = prefixBelow(from.key);
  for (const root of privateRoots.filter((each) => each.startsWith(folder) || folder.startsWith(each))) {
    const prefix = root.startsWith(folder) ? root : folder;
    const first = await firstObject(source, { bucket: from.bucket, key: prefix }).catch(unlessMissingOrDenied);
    if (first === undefined) continue;
    const key = prefixBelow(to.key) + first.key.slice(folder.length);
    await refuseIfOpen(target, { bucket: to.bucket, key });
    if (copiesPolicy) await refuseIfOpen(source, { bucket: from.bucket, key });
  }
}

async function refuseIfOpen(client: Connection, path: S3Path): Promise<void> {
  const policy = await client.getBucketSetting(path.bucket, 'policy').catch((error: unknown) => {
    if (!isDenied(error) && !isCopysetError(error, 'unsupported', 'not_found')) throw error;
    return undefined;
  });
  if (policy === undefined || !mayOpen(policy, path)) return;
  const problem = `the policy of ${path.bucket} at ${client.endpoint} could publish private repositories in the target`;
  const advice = 'let it allow "*" only the public prefixes, such as models/*';
  throw new CopysetError('conflict', `${problem}, so nothing was copied; ${advice}`);
}

/** A condition may hold for some strangers, and a policy that Copyset cannot read may allow anything. */
function mayOpen(text: string, resource: S3Path): boolean {
  try {
    const parsed = parsePolicy(text, resource.bucket, { isStored: true });
    const statements = parsed.statements
      .filter(({ effect, conditions }) => effect === 'Allow' || conditions.length === 0)
      .map((statement) => ({ ...statement, conditions: [] }));
    const rules = { resource, policy: { ...parsed, statements }, context: emptyContext };
    return decide({ kind: 'anonymous' }, 's3:GetObject', rules) === 'allow';
  } catch (error) {
    throwIfBug(error);
    return true;
  }
}
