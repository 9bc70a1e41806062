/** Connects verification to a site. Most of its code is loaded only when it first runs. */

import { present } from '../../../../base/assert.ts';
import { once } from '../../../../base/collections/memoize.ts';
import { isReplicated } from '../../../../store/catalog/replicated.ts';
import type { BlockDependencies } from '../../blocks/intakes.ts';
import type { PeerMethod } from '../../peers.ts';
import type { ProgressOptions } from '../../roles/long-calls.ts';
import { keepSchedule } from './results.ts';

const methodNames = ['', '-ranges', '-list', '-versions', '-resend', '-restore', '-result'].map(
  (end) => `verify${end}`,
);

/** A simulation calls this first, because simulated time does not wait for an import. */
export const loadVerification = once(async () => ({
  ...(await import('./verify.ts')),
  ...(await import('./serve.ts')),
}));

export function verificationMethods(deps: BlockDependencies): PeerMethod[] {
  return methodNames.map((name) => ({
    name,
    async *answer(peer, request, options) {
      const method = (await loadVerification()).serveVerification(deps).find((each) => each.name === name);
      yield* present(method, `the method ${name}`).answer(peer, request, options);
    },
  }));
}

/** Verifies each replica in this site whose period has ended. A scheduled verification never repairs. */
export async function verifyWhatIsDue(deps: BlockDependencies, options: ProgressOptions): Promise<void> {
  for (const bucket of await deps.context.buckets.where(isReplicated, options)) {
    if (!deps.isCoordinator() || !(await keepSchedule(deps, bucket, options))) continue;
    await (await loadVerification()).verifyOwnCopy(deps, bucket, { ...options, repair: false, isScheduled: true });
  }
}
