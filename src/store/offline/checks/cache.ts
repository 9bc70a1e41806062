/** Checks whether the servers of the cache tiers answer and accept new data. */

import { systemClock } from '../../../base/clock.ts';
import { silentLog } from '../../../base/observe/log.ts';
import type { CacheTierStatus, StoreStatus } from '../../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import type { StoreOptions } from '../../runtime/open-store.ts';
import { openCacheTiers } from '../../startup/cache-tiers.ts';

const fix = 'Check that the server runs, the address and the password in `cache`, and firewalls.';

type TierState = Pick<CacheTierStatus, 'tier' | 'offline' | 'readOnly'>;

/** Checks the tiers in the option `cache`. If that option is not set, checks the tiers of the running server. */
export async function checkCache(
  { cache }: Pick<StoreOptions, 'cache'>,
  status: StoreStatus | undefined,
): Promise<readonly Diagnosis[]> {
  const tiers = cache.length > 0 ? await probeTiers(cache) : (status?.cacheTiers ?? []);
  return tiers.flatMap(diagnoseTier);
}

async function probeTiers(urls: readonly string[]): Promise<readonly TierState[]> {
  const tiers = await openCacheTiers(urls, { clock: systemClock, log: silentLog, secret: '' });
  const probes = tiers.map(async (tier) => {
    await tier.check();
    const { offline, readOnly, name } = tier;
    await tier.close();
    return { tier: name, offline, readOnly };
  });
  return Promise.all(probes);
}

function diagnoseTier({ tier, offline, readOnly }: TierState): readonly Diagnosis[] {
  if (offline.length + readOnly.length === 0) {
    return [{ check: 'cache', state: 'ok', message: `The cache tier ${tier} answers.` }];
  }
  const [check, state] = ['cache', 'warning'] as const;
  return [
    ...offline.map(({ reason }) => {
      const message = `The cache tier ${tier} cannot be used, so reads go to the volumes. ${reason}`;
      return { check, state, message, fix };
    }),
    ...readOnly.map(({ server, reason }) => {
      const message = `The cache server ${server} does not accept new data. It still serves reads.`;
      return { check, state, message, fix: reason };
    }),
  ];
}
