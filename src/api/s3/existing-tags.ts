/**
 * Reads the tags that `s3:ExistingObjectTag` conditions test. The object may be replaced before the operation runs, so
 * the store is told these tags, and refuses a version that has others.
 */

import { isCopysetError } from '../../base/errors.ts';
import type { ConditionValues, Resource } from '../../contracts/policy/action.ts';
import { testsExistingTags } from '../../contracts/policy/policy.ts';
import { seesExistingTags } from '../../contracts/policy/tag-keys.ts';
import { type Identity, policiesOf } from '../../store/access/credentials.ts';
import type { Tags } from '../../store/object/store.ts';
import type { Policies } from './bucket-policies.ts';
import type { Permission, RequestInput } from './operation.ts';

/** A permission with its resource and its values. */
export type ScopedPermission = Permission & { readonly resource: Resource; readonly values: ConditionValues };

export class ExistingTags {
  readonly #tags = new Map<string, Tags>();
  /** The tags of the one version that the operation reads or changes, if a policy tests them. */
  expected: Tags | undefined;

  /** Returns the permissions that need `read`. Most requests have none. */
  static neededBy(permissions: readonly ScopedPermission[], identity: Identity, policies: Policies) {
    const isTestedByKey = policiesOf(identity).some(testsExistingTags);
    return permissions.filter(
      ({ action, resource }) =>
        (isTestedByKey || testsExistingTags(policies.get(resource.bucket).policy)) && seesExistingTags(action),
    );
  }

  /** An object that does not exist has no tags. The operation reports it, after the request has been authorized. */
  async read(permission: ScopedPermission, { store, signal }: Pick<RequestInput, 'store' | 'signal'>): Promise<void> {
    const { bucket = '', key = '' } = permission.resource;
    const options = { signal, versionId: permission.values['s3:VersionId'] };
    const orNone = (error: unknown) => {
      if (isCopysetError(error, 'not_found', 'request.invalid')) return {};
      throw error;
    };
    const tags = this.of(permission) ?? (await store.head(bucket, key, options).then((info) => info.tags, orNone));
    this.#tags.set(nameOf(permission), tags);
    // The source of a copy comes before the permissions to tag or publish its target, which is replaced, not read.
    if (permission.needsPolicy !== true) this.expected ??= tags;
  }

  of(permission: ScopedPermission): Tags | undefined {
    return this.#tags.size > 0 && seesExistingTags(permission.action) ? this.#tags.get(nameOf(permission)) : undefined;
  }
}

function nameOf({ resource, values }: ScopedPermission): string {
  return JSON.stringify([resource.bucket, resource.key, values['s3:VersionId']]);
}
