/** Connects the parts of an opened store, and starts its maintenance. */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import { systemRandom } from '../../base/random.ts';
import { placesOf } from '../../contracts/options/initial-volumes.ts';
import type { CacheTier } from '../cache/cache-tier.ts';
import { MemoryCache } from '../cache/memory-cache.ts';
import { continueStamps } from '../catalog/stamps.ts';
import type { BackgroundJobs } from '../maintenance/background-jobs.ts';
import { startBackgroundJobs } from '../maintenance/background-jobs.ts';
import type { Duties } from '../maintenance/duties.ts';
import { allDuties } from '../maintenance/duties.ts';
import type { EarlyWarningJobs } from '../maintenance/early-warnings.ts';
import { startEarlyWarnings } from '../maintenance/early-warnings.ts';
import type { StoreDate } from '../maintenance/store-date.ts';
import { bucketDefaultsOf } from '../startup/bucket-defaults.ts';
import { observeTiers, openCacheTiers, readCounter } from '../startup/cache-tiers.ts';
import { loadRegistry } from '../startup/prepare-store.ts';
import type { Storage, StorageOptions } from '../startup/storage.ts';
import { assembleStorage } from '../startup/storage.ts';
import { connectKeys } from './key-sources.ts';
import { fillCounter, lentCounter, meteredKv } from './metered.ts';
import { explainWhileOpening } from './missing-catalog.ts';
import type { OpenedStore, StoreEnvironment, StoreOptions } from './open-store.ts';
import { startDate } from './start-date.ts';

/** With `--verify-reads window`, data that was verified is not verified again for this long. */
const verifiedForMs = 10 * 60_000;

export type StartOptions = StoreOptions & Pick<StorageOptions, 'webhooks'>;

export type StartedStorage = {
  readonly storage: Storage;
  readonly tiers: readonly CacheTier[];
  readonly background: BackgroundJobs;
  readonly warnings: EarlyWarningJobs;
  readonly duties: Duties;
  readonly runner: JobRunner;
  readonly date: StoreDate;
};

export async function startStorage(
  stack: AsyncDisposableStack,
  opened: OpenedStore,
  options: StartOptions,
  { signal }: CallOptions,
): Promise<StartedStorage> {
  const { catalog, directory, jobs, notices, store, environment, cluster, history, claims, diskErrors } = opened;
  const { log, metrics, shares } = environment;
  const tiers = await startTiers(stack, { urls: options.cache, secret: opened.key.secretAccessKey, log, metrics });
  await history.start(catalog, { signal });
  stack.defer(() => history.stop());
  claims.start(catalog);
  stack.defer(() => claims.stop());
  const date = await startDate(
    stack,
    { kv: catalog.kv, clock: systemClock, log, runner: environment.runner, cluster },
    { signal },
  );
  const storage = assembleStorage({
    kv: catalog.kv,
    scarceBytes: catalog.scarceBytes,
    meter: (kv) => meteredKv(kv, metrics, systemClock),
    cluster,
    history,
    clock: opened.clock,
    stamps: await continueStamps(catalog.kv, date, { nodeNumber: cluster?.number, timer: systemClock }),
    raiseBarrier: cluster?.raiseBarrier,
    watchForLapse: cluster?.watchForLapse,
    keepDeletedMs: options.keepDeletedMs,
    random: systemRandom,
    cache: new MemoryCache({ capacityBytes: shares.tierBytes, metrics }),
    tiers,
    countRead: readCounter(metrics),
    countLent: lentCounter(metrics),
    countFilled: fillCounter(metrics),
    memoryBytes: shares.bodyBytes,
    blockMemory: environment.blockMemory,
    keys: await connectKeys({ catalog, directory }, options),
    webhooks: options.webhooks,
    readAhead: options.readAhead === 'on' ? { metrics } : undefined,
    verifiedForMs: options.verifyReads === 'always' ? 0 : verifiedForMs,
    ...bucketDefaultsOf(store, options),
    onBadCopy: (volume, address, error) => notices.badCopy({ volume, address, error }),
    onFailure: (volume, error) => notices.failedCall({ volume, error }),
  });
  stack.defer(() => storage.context.readAhead?.stop());
  const { scrubPeriodMs, collectPeriodMs, lostAfterMs, repairRate, warnAfterMs, autoDrain } = options;
  const duties =
    cluster === undefined ? allDuties : await explainWhileOpening(environment, cluster.start(storage, { signal }));
  if (cluster === undefined) await loadRegistry(storage, directory);
  const facts = { isCoordinator: () => duties.isCoordinator(), isCatalogOld: () => history.isOld };
  const runner = environment.runner.group({ facts });
  const schedule = { scrubPeriodMs, collectPeriodMs, lostAfterMs, repairRate, places: placesOf(options.volumes) };
  const background = await startBackgroundJobs(
    { storage, jobs, catalog, directory, notices, log, metrics, duties, runner, ...schedule },
    { signal },
  );
  cluster?.serveVolumes(background.checkVolumes);
  stack.defer(() => jobs.stop());
  stack.defer(() => background.stop());
  const warnings = startEarlyWarnings({ storage, duties, runner, log, diskErrors, warnAfterMs, autoDrain });
  stack.defer(() => warnings.stop());
  return { storage, tiers, background, warnings, duties, date, runner };
}

type TierSettings = Pick<StoreEnvironment, 'log' | 'metrics'> & {
  readonly urls: readonly string[];
  readonly secret: string;
};

async function startTiers(stack: AsyncDisposableStack, { urls, secret, log, metrics }: TierSettings) {
  const tiers = await openCacheTiers(urls, { clock: systemClock, log, secret });
  observeTiers(tiers, metrics);
  for (const tier of tiers) {
    stack.defer(() => tier.close());
    // Check the tier right away, so that a wrong address or password appears in the log.
    void tier.check();
  }
  return tiers;
}
