/** Reports damaged records of the catalog, and members that differ without a majority. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { withIssues } from '../../../contracts/admin/causes.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import { describeDamage } from '../../startup/catalog/verify-catalog.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { atBestDegraded } from './safety.ts';

const command = 'copyset catalog verify';

/** Adds the damage to the status. If the status itself needs a damaged record, its error gets the remedy. */
export async function withCatalogDamage(
  { catalogScrubber, directory }: ServiceDependencies,
  reading: Promise<StoreStatus>,
  options: CallOptions,
): Promise<StoreStatus> {
  const status = await reading.catch((cause: unknown) => {
    if (!isCopysetError(cause, 'catalog.damaged')) throw cause;
    const details = { hint: `\`${command}\` lists the damage`, commands: [command] };
    throw new CopysetError(cause.code, describeDamage([cause.message], directory.catalog), { cause, details });
  });
  const problems = await catalogScrubber.problems(options);
  if (problems.length === 0) return status;
  const text = describeDamage(problems, directory.catalog);
  const problem = issue('catalog.damaged', {}, (offer) => `${text} Then run ${offer(command)}.`);
  const summary = 'The catalog is damaged: some objects may be unreadable, and no blocks are deleted.';
  return {
    ...withIssues(status, [problem, ...status.issues]),
    ...(status.safety !== 'lost' && { safety: atBestDegraded(status.safety), summary }),
  };
}
