/**
 * Decides whether an access key may make a call of the admin API. The key's policy must allow the operation's action,
 * and no call may gain the key more than it has. See docs/design/access.md.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { AdminCall, Authenticated } from '../../contracts/admin/caller.ts';
import type { AccessKeyService } from '../../contracts/admin/contract.ts';
import { type Input, type OperationName, operationOf } from '../../contracts/admin/operations.ts';
import type { RequestContext } from '../../contracts/policy/action.ts';
import type { Identity } from '../../store/access/credentials.ts';
import { decide, isFullAdministrator } from '../../store/access/decide.ts';
import type { AccessOf } from '../s3/bucket-policies.ts';
import { missingPermission, rightsIn, visibleReply } from './object-names.ts';

type Sender = {
  readonly identity: Exclude<Identity, { readonly kind: 'anonymous' }>;
  readonly context: RequestContext;
  readonly keys: Pick<AccessKeyService, 'listKeys'>;
  readonly accessOf: AccessOf;
};

const administratorHint = 'use the root key, or a key whose policy allows admin:* on * and denies nothing';

/** Calls that run at the same time can exceed this limit by their number, which is limited too. */
const maxKeysUnderOne = 100;

const keyChanges: readonly OperationName[] = ['createKey', 'setKey', 'removeKey'];

type Call = Pick<AdminCall, 'name' | 'input'>;

/** Rejects with `access.denied` if the call names a path of this node that access keys may not name. */
export type RequireAllowedPaths = (call: Call, options: CallOptions) => Promise<void>;

/** Returns the rights of a sender whose credentials have been checked. */
export function rightsOf(sender: Sender & { readonly requireAllowedPaths: RequireAllowedPaths }): Authenticated {
  const isAdministrator = isFullAdministrator(sender.identity, sender.context);
  if (isAdministrator) {
    return {
      authorize: async (call, options) => {
        refuseRenewal(call, sender);
        await sender.requireAllowedPaths(call, options);
        return call.input;
      },
    };
  }
  return {
    authorize: async (call, options) => {
      await requirePermissions(call, sender, options);
      // The permissions were checked against the bucket that has the name now, so they do not cover deleted ones.
      if (call.name === 'undoDeletes' || call.name === 'forgetDeleted') return { ...call.input, onlyExisting: true };
      return keyChanges.includes(call.name) ? confineToOwnKeys(call, sender, options) : call.input;
    },
    show: (name, reply, options) => visibleReply(name, reply, sender, options),
    rightsIn: (bucket, options) => rightsIn(bucket, sender, options),
  };
}

/** Whether the sender may make the call. For a change of keys, the answer is about the keys under the sender's own. */
export async function mayCall(call: Call, sender: Sender, options: CallOptions): Promise<boolean> {
  try {
    if (isFullAdministrator(sender.identity, sender.context)) refuseRenewal(call, sender);
    else await requirePermissions(call, sender, options);
    return true;
  } catch (error) {
    if (toCopysetError(error).kind === 'request') return false;
    throw error;
  }
}

/** A sign-in link starts a session of the root key, which no command lists, and which ending a role does not end. */
function refuseRenewal({ name }: Call, { identity }: Sender): void {
  if (name !== 'createConsoleLink' || identity.session === undefined) return;
  const hint = 'sign in with single sign-on or an access key, or run `copyset console` on the server';
  throw denied(name, 'temporary credentials cannot create a sign-in link, because it would outlive them', hint);
}

async function requirePermissions({ name, input }: Call, sender: Sender, options: CallOptions): Promise<void> {
  const { identity, context } = sender;
  const action = `admin:${name}` as const;
  const { bucket, key } = input as Readonly<Record<string, string | undefined>>;
  const resource = bucket === undefined ? {} : { bucket, key };
  if (decide(identity, action, { resource, policy: undefined, context }) === 'deny') {
    const target = bucket === undefined ? '' : ` for bucket ${bucket}`;
    const [what, command] = identity.kind === 'role' ? ['', 'role'] : ['key ', 'key'];
    const hint = `an administrator can change the policy with ${cmd`copyset ${command} set`}`;
    throw denied(name, `the policy of ${what}${identity.accessKeyId} does not allow ${action}${target}`, hint);
  }

  const { needsAdministrator = [] } = operationOf(name);
  if (needsAdministrator === true) throw denied(name, `only a full administrator may call ${name}`);
  const field = needsAdministrator.find((each) => input[each] !== undefined);
  if (field !== undefined) throw denied(name, `only a full administrator may call ${name} with the field ${field}`);

  const missing = await missingPermission({ name, input }, sender, options);
  if (missing !== undefined)
    throw denied(name, `this key may not list these objects of bucket ${bucket}`, `it needs ${missing}`);

  // A key under the caller's own would outlive a role's session.
  if (keyChanges.includes(name) && identity.kind === 'role')
    throw denied(name, 'with a role, only a full administrator may change access keys');
}

/** A key never has more permissions than its parent, so the keys under the caller's own may have any policy. */
async function confineToOwnKeys({ name, input }: Call, sender: Sender, options: CallOptions): Promise<Input> {
  const own = sender.identity.accessKeyId;
  const { parent = own, accessKeyId } = input as Readonly<Record<string, string | undefined>>;
  const keys = await sender.keys.listKeys({}, options);
  const parents = new Map(keys.map((key) => [key.accessKeyId, key.parent]));
  // The parent of a key never changes, so the answer cannot be outdated by the time that it is used.
  const isUnder = (id: string | undefined, ancestor: string): boolean =>
    id !== undefined && (parents.get(id) === ancestor || isUnder(parents.get(id), ancestor));
  if (name !== 'createKey') {
    if (isUnder(accessKeyId, own)) return input;
    throw denied(name, 'this key may change only the keys that were created under it');
  }
  if (parent !== own && !isUnder(parent, own)) throw denied(name, 'this key may create keys only under itself');
  const topKey = topKeyOf(sender.identity);
  if (keys.filter((key) => isUnder(key.accessKeyId, topKey)).length < maxKeysUnderOne) return { ...input, parent };
  const hint = 'remove some with `copyset key rm`, or use temporary credentials';
  throw denied(name, `key ${topKey} has ${maxKeysUnderOne} keys under it already`, hint);
}

/** The key whose limits apply. It is the topmost parent, because a key can create child keys. */
function topKeyOf(identity: Sender['identity']): string {
  return ((identity.kind === 'user' ? identity.users.at(-1) : undefined) ?? identity).accessKeyId;
}

function denied(name: OperationName, message: string, hint = administratorHint): CopysetError {
  return new CopysetError('access.denied', `Access denied: ${message}`, { details: { action: `admin:${name}`, hint } });
}
