/** Tells the page what its user may do, so that it can leave out the rest. The real requests are checked anyway. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Permission, Session } from '../../contracts/admin/console-contract.ts';
import { operationNames } from '../../contracts/admin/operations.ts';
import { type Action, actions } from '../../contracts/policy/action.ts';
import { substitute } from '../../contracts/policy/conditions.ts';
import type { User as KeyUser } from '../../store/access/credentials.ts';
import { mayCall } from '../admin/authorize.ts';
import type { Authorizer } from '../s3/authorizer.ts';
import { contextOf } from '../s3/sender-context.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import type { User } from './sessions.ts';

/** An action that this server does not know is not allowed. */
export async function checkPermissions(
  deps: ConsoleDependencies & { readonly authorizer: Authorizer },
  { sender }: User,
  permissions: readonly Permission[],
  options: CallOptions,
): Promise<boolean[]> {
  const ofS3 = permissions.filter(({ action }) => actions.includes(action as Action));
  const allowed = await deps.authorizer.allows(sender, ofS3.map(toS3), options);
  const caller = { ...deps, identity: sender.identity, context: contextOf(sender, {}) };
  const answers: boolean[] = [];
  for (const permission of permissions) {
    const { action, ...input } = permission;
    const name = operationNames.find((each) => action === `admin:${each}`);
    if (name === undefined) answers.push(allowed[ofS3.indexOf(permission)] === true);
    else answers.push(await mayCall({ name, input }, caller, options));
  }
  return answers;
}

/** The console lists one folder at a time. */
function toS3({ action, bucket, key, prefix }: Permission) {
  const values = action.startsWith('s3:ListBucket') ? { 's3:prefix': prefix ?? '', 's3:delimiter': '/' } : {};
  return { action: action as Action, resource: { bucket, key }, values };
}

const maxPlaces = 100;

/** The buckets, and the prefixes up to their first wildcard, in the statements that allow the user something in S3. */
export function placesOf({ sender }: User): Session['places'] {
  const { identity } = sender;
  const context = contextOf(sender, {});
  const holders: readonly Pick<KeyUser, 'policy'>[] =
    identity.kind === 'root' ? [] : identity.kind === 'role' ? identity.roles : identity.users.slice(0, 1);
  const places = holders
    .flatMap(({ policy }) => policy.statements)
    .filter((each) => each.effect === 'Allow' && !each.isNotResource && actions.some((it) => each.actions.has(it)))
    .flatMap(({ resources }) => resources)
    .flatMap((pattern) => {
      const [, bucket, prefix] = /^([^/*?]+)(?:\/([^*?]*)|$)/.exec(substitute(pattern, context) ?? '') ?? [];
      return bucket === undefined ? [] : [{ bucket, prefix }];
    });
  // A policy names the bucket itself for listings, even if it allows only one prefix.
  const narrow = places.filter(
    ({ bucket, prefix }) =>
      prefix !== undefined || !places.some((it) => it.bucket === bucket && it.prefix !== undefined),
  );
  const distinct = new Map(narrow.map(({ bucket, prefix = '' }) => [`${bucket}/${prefix}`, { bucket, prefix }]));
  return [...distinct.values()].slice(0, maxPlaces);
}
