/**
 * Moves the catalog from a site's own etcd to an external database. Other migrations need a stopped store, but stopping
 * these nodes would also stop etcd. So the nodes keep running, and only their stores wait:
 *
 * 1. The target is locked and flagged as an incomplete copy. A wrong URL therefore does not interrupt the site.
 * 2. The source is locked, and every node is told to restart its store, which then waits for the lock.
 * 3. The records are copied. If the command ends here, the lock expires and the site continues on etcd.
 * 4. The source is flagged as moved. The nodes go on waiting, so that etcd is there if the command must be repeated.
 * 5. The flag is removed from the target.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { type JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import { readSiteState } from '../catalog/nodes.ts';
import { storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { readRecord } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { withoutSecrets } from '../startup/catalog/catalog-url.ts';
import { copyUntilEqual, refuseOtherStore } from '../startup/catalog/migrate.ts';
import { type ExclusiveOptions, openExclusively } from '../startup/catalog/shared-catalog.ts';
import { readSiteKey } from '../startup/site/site-key.ts';
import { callNode, restartStoreCall, siteEntrance } from './site-calls.ts';

const sourceName = "the site's own etcd";
/** A store that stops first finishes the requests that it has begun. */
const stopTimeoutMs = 5 * 60_000;
const pollMs = 250;

/** `directory` is that of a running node. `to` is a URL as in the option `catalog`; undefined would mean SQLite. */
export function moveManagedCatalog(
  directory: string,
  to: string | undefined,
  call: CallOptions = {},
): AsyncIterable<JobProgress> {
  if (to === undefined || !to.includes('://'))
    throw new CopysetError(
      'request.invalid',
      'All nodes must reach the new catalog. Give the URL of PostgreSQL or etcd',
    );
  const jobs = new Jobs(systemClock);
  return jobs.follow(
    jobs.start({ kind: 'catalog-migrate', unit: 'records' }, (job) => move(directory, to, job)),
    call,
  );
}

async function move(directory: string, to: string, job: JobControl): Promise<void> {
  const targetName = withoutSecrets(to);
  const open = async (options: Omit<ExclusiveOptions, 'directory' | 'endpoint'>) => {
    using limit = deadline(systemClock, stopTimeoutMs, 'waiting until no node uses the catalog', job);
    return await openExclusively({ ...options, directory, endpoint: '`copyset catalog migrate`' }, limit);
  };
  await using stack = new AsyncDisposableStack();
  const target = stack.adopt(await open({ url: to, copyOf: sourceName }), (each) => each.close());
  const stopNodes = (kv: Kv, call: CallOptions) => stopStores(directory, kv, call);
  const source = stack.adopt(await open({ url: managedCatalog, movingTo: targetName, stopNodes }), (each) =>
    each.close(),
  );
  const storeId = (await readRecord(source.kv, storeCodec, storeKey, job))?.record.id;
  await refuseOtherStore({ storeId }, target.kv, targetName);
  await copyUntilEqual(source.kv, target.kv, job);
  await target.close();
  await source.close(targetName);
  await (await open({ url: to, movingTo: sourceName })).close();
}

/** Waits for the nodes that answer. The caller finds out whether the others have crashed. */
async function stopStores(directory: string, kv: Kv, call: CallOptions): Promise<void> {
  const entrance = siteEntrance(await readSiteKey(directory));
  for (;;) {
    const running = (await readSiteState(kv, call)).nodes.filter(({ isLive }) => isLive);
    const answers = await Promise.allSettled(
      running.map(({ heartbeat: { address = '' } }) =>
        callNode({ ...entrance, address }, restartStoreCall, 'the catalog is being moved', call),
      ),
    );
    if (answers.every(({ status }) => status === 'rejected')) return;
    await systemClock.sleep(pollMs, call);
  }
}
