/** Decides what the sender of a request may do. These are the S3 permissions for the keys that the request uses. */

import type { Authorizer } from '../../api/s3/authorizer.ts';
import type { ScopedPermission } from '../../api/s3/existing-tags.ts';
import { encryptionValues } from '../../api/s3/fields/encryption.ts';
import { parseHubTarget, type SideCall } from '../../api/s3/hub-api.ts';
import { HeaderFields } from '../../api/s3/request.ts';
import type { Sender } from '../../api/s3/sender-context.ts';
import type { CopysetError } from '../../base/errors.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { anonymous } from '../../store/access/credentials.ts';
import type { BucketInfo } from '../../store/object/store.ts';
import { type TokenHolder, tokenAdvice } from './authenticate.ts';
import { hubError } from './errors.ts';
import type { HubAction } from './route.ts';

/** Policies may test these headers. The others could satisfy conditions that are meant for signed S3 requests. */
const policyHeaders = ['referer', 'user-agent'];

const methods = {
  's3:GetObject': 'GET',
  's3:ListBucket': 'GET',
  's3:PutObject': 'PUT',
  's3:DeleteObject': 'DELETE',
  's3:ReplicateObject': 'PUT',
};

type Dependencies = Pick<Sender, 'nowMs' | 'accountId'> & {
  readonly authorizer: Authorizer;
  readonly bucket: string;
  readonly holder: TokenHolder | undefined;
  /** The bucket's default, which applies to every object that the hub writes. */
  readonly encryption: BucketInfo['encryption'];
};

export class Permissions {
  /** The error for the last permission that was checked, if that one was refused. */
  lastRefusal: (() => CopysetError) | undefined;
  /** All checks of the request spend this one budget. */
  readonly steps = new StepBudget();
  readonly #request: SideCall;
  readonly #deps: Dependencies;
  readonly #sender: Sender;
  readonly #sendersByMethod = new Map<string, Sender>();

  constructor(request: SideCall, deps: Dependencies) {
    const { head, client } = request;
    const { holder, nowMs, accountId } = deps;
    // A token in the URL takes precedence, so `s3:authType` must not see the header then.
    const names = parseHubTarget(head.target).query.has('token') ? policyHeaders : [...policyHeaders, 'authorization'];
    const visible = names.flatMap((name) => head.headers.all(name).flatMap((value) => [name, value]));
    this.#request = request;
    this.#deps = deps;
    this.#sender = {
      head: { ...head, headers: new HeaderFields(visible) },
      query: new Map(),
      client,
      nowMs,
      accountId,
      identity: holder?.credential.identity ?? anonymous,
      mode: { kind: 'unsigned' },
      seed: undefined,
      steps: this.steps,
    };
  }

  /** See `HubCall.may`. */
  async may(action: HubAction, keys: readonly string[]): Promise<boolean> {
    return (await this.#check(action, keys)) === undefined;
  }

  /** See `HubCall.isOwnReader`. */
  async isOwnReader(key: string): Promise<boolean> {
    const { authorizer, bucket } = this.#deps;
    const sender = { ...this.#sender, head: { ...this.#sender.head, method: 'GET' } };
    const permission = { action: 's3:GetObject', resource: { bucket, key }, values: {}, needsOwnGrant: true } as const;
    return (await authorizer.allows(sender, [permission], { signal: this.#request.signal }))[0] === true;
  }

  /** See `HubCall.require`. */
  async require(action: HubAction, keys: readonly string[]): Promise<void> {
    const refusal = await this.#check(action, keys);
    if (refusal === undefined) return;
    // If the budget has run out, the error must say so instead of naming a permission.
    this.steps.spend(0);
    throw refusal();
  }

  async #check(action: HubAction, keys: readonly string[]): Promise<(() => CopysetError) | undefined> {
    const { bucket, holder } = this.#deps;
    const refused = await this.#findRefused(action, keys);
    this.#record(action, refused ?? keys[0]);
    if (refused === undefined && methods[action] !== 'GET') await this.#request.beginChange();
    const need = `This request needs ${action} for s3://${bucket}/${refused}`;
    const refuse = () => (holder ? hubError('Forbidden', need) : hubError('InvalidToken', `${need}. ${tokenAdvice}`));
    this.lastRefusal = refused === undefined ? undefined : refuse;
    return this.lastRefusal;
  }

  async #findRefused(action: HubAction, keys: readonly string[]): Promise<string | undefined> {
    const { authorizer, bucket, encryption } = this.#deps;
    // An ACL allows only to create objects, but every change to a repository replaces its document.
    const permissions = keys.map(
      (key): ScopedPermission =>
        action === 's3:ListBucket'
          ? { action, resource: { bucket }, values: { 's3:prefix': key } }
          : { action, resource: { bucket, key }, values: {}, needsPolicy: true },
    );
    const options = { signal: this.#request.signal };
    // Conditions ask whether a request is a read, which its method does not say in this API.
    const method = methods[action];
    const withMethod = () => ({ ...this.#sender, head: { ...this.#sender.head, method } });
    const sender = this.#sendersByMethod.getOrInsertComputed(method, withMethod);
    const allowed = await authorizer.allows(sender, permissions, options);
    const refused = permissions.filter((_, at) => !allowed[at]);
    if (action !== 's3:PutObject' || encryption?.kind === undefined) return keys[allowed.indexOf(false)];
    // Clients cannot ask for encryption. An S3 client would get the same object if it asked for the bucket's default.
    const values = encryptionValues({ ...encryption, kind: encryption.kind });
    const asked = refused.map((each) => ({ ...each, values }));
    return refused[(await authorizer.allows(sender, asked, options)).indexOf(false)]?.resource.key;
  }

  /** The audit log names the key that was checked last, and the last action that changes something. */
  #record(action: HubAction, key: string | undefined): void {
    const { outcome } = this.#request;
    if (key === undefined) return;
    if (action === 's3:PutObject' || action === 's3:DeleteObject') outcome.action = action;
    // A move has named both of its ends already.
    if (outcome.copySource === undefined) outcome.target = { level: 'object', bucket: this.#deps.bucket, key };
  }
}
