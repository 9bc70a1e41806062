/** Keeps the names of local owners from the upstream. Every request of the mirror passes this check. */

import { BoundedMap } from '../../../base/bounded-map.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { stateOf } from '../../../clients/hub/format/owners.ts';
import type { HubBucket } from '../hub-bucket.ts';
import { noteLocalOwner, readOwners, surveyOwner } from '../owners.ts';

/** The bucket is not searched again for this long after it had a mirrored repository of an owner. */
const keptMs = 10_000;
const maxKept = 1000;

export class LocalOwners {
  readonly #clock: Clock;
  readonly #mirroredAtMs = new BoundedMap<string, number>(maxKept);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** If the owner is local, this rejects as if the upstream had no such repository. `owner` is in lower case. */
  async refuse(bucket: HubBucket, owner: string): Promise<void> {
    if (!(await this.#isLocal(bucket, owner))) return;
    const problem = `${owner} is a local owner of bucket ${bucket.name}, so the upstream hub is not asked`;
    throw new CopysetError('not_found', problem, { details: { hub: 'RepoNotFound', isLocalOwner: true } });
  }

  /** The list is read every time, so that a declaration applies to the next request on every node. */
  async #isLocal(bucket: HubBucket, owner: string): Promise<boolean> {
    const state = stateOf(await readOwners(bucket), owner);
    if (state !== undefined) return state === 'local';
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#mirroredAtMs.get(owner) ?? Number.NEGATIVE_INFINITY) < keptMs) return false;
    const found = await surveyOwner(bucket, owner);
    if (found === 'mirrored') this.#mirroredAtMs.set(owner, nowMs);
    if (found === 'own') await noteLocalOwner(bucket, owner);
    return found === 'own';
  }
}

export function isLocalOwnerError(error: unknown): boolean {
  return isCopysetError(error, 'not_found') && error.details.isLocalOwner === true;
}
