/** Lets a long job of an operator outlast a short outage of the catalog or of another node. */
import { retry } from '../../../base/async/retry.ts';
import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { systemRandom } from '../../../base/random.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

/** The pauses add up to about two minutes, which is longer than a failover of the database. */
const policy = { maxAttempts: 120, firstPauseMs: 200, maxPauseMs: 2_000 };

/** Repeats `step` after such a failure, so it must be safe to repeat. A store on one machine has no such outages. */
export function despiteOutages<T>(
  { cluster, storage }: ServiceDependencies,
  job: JobControl,
  step: () => Promise<T>,
): Promise<T> {
  const isTransient = (error: unknown): error is CopysetError =>
    cluster !== undefined &&
    (isCopysetError(error, 'kv.unreachable', 'kv.unknown_outcome', 'node.unreachable', 'timeout', 'closed', 'busy') ||
      (isCopysetError(error, 'not_serving') && cluster.problem !== undefined));
  const { signal } = job;
  const { clock } = storage.repair;
  return retry(step, { policy, clock, random: systemRandom, signal, isTransient, isOver: () => signal.aborted });
}
