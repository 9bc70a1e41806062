/** Ensures that the upstream is never asked about a local namespace. Every request of the mirror passes this check. */

import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { stateOf } from '../../../contracts/hub/namespaces.ts';
import type { HubBucket } from '../hub-bucket.ts';
import { noteLocalNamespace, readNamespaces, surveyNamespace } from '../namespaces.ts';

/** Once a search has found a mirrored repository in a namespace, it is not repeated for this long. */
const keptMs = 10_000;
const maxKept = 1000;

export class LocalNamespaces {
  readonly #clock: Clock;
  readonly #mirroredAtMs = new BoundedMap<string, number>(maxKept);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Rejects for a local namespace, as if the upstream had no such repository. `namespace` is in lower case. */
  async refuse(bucket: HubBucket, namespace: string): Promise<void> {
    if (!(await this.#isLocal(bucket, namespace))) return;
    const problem = `${namespace} is a local namespace of bucket ${bucket.name}, so the upstream hub is not asked`;
    throw new CopysetError('not_found', problem, { details: { hub: 'RepoNotFound', isLocalNamespace: true } });
  }

  /** The list is read every time, so that a declaration applies to the next request on every node. */
  async #isLocal(bucket: HubBucket, namespace: string): Promise<boolean> {
    const state = stateOf(await readNamespaces(bucket), namespace);
    if (state !== undefined) return state === 'local';
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#mirroredAtMs.get(namespace) ?? Number.NEGATIVE_INFINITY) < keptMs) return false;
    const found = await surveyNamespace(bucket, namespace);
    if (found === 'mirrored') this.#mirroredAtMs.set(namespace, nowMs);
    if (found === 'own') await noteLocalNamespace(bucket, namespace);
    return found === 'own';
  }
}

export function isLocalNamespaceError(error: unknown): boolean {
  return isCopysetError(error, 'not_found') && error.details.isLocalNamespace === true;
}
