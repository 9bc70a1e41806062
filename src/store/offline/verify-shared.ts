/** Verifies a shared catalog directly, for a node that is stopped or that the damage keeps from starting. */
import { existsSync } from 'node:fs';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { type JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { silentLog } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import { countDevNodes, devNodeDirectory, devSiteOf } from '../../contracts/admin/dev-site.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import type { Kv } from '../kv/kv.ts';
import { openSqliteKv } from '../kv/sqlite/sqlite-kv.ts';
import { socketScheme, withoutSecrets } from '../startup/catalog/catalog-url.ts';
import { openDatabase } from '../startup/catalog/shared-catalog.ts';
import { requireIntact, surveyCatalog } from '../startup/catalog/verify-catalog.ts';
import { devCatalogPath } from '../startup/dev-directory.ts';
import { readOwnFile } from '../startup/directory/open-directory.ts';

/**
 * Returns the URL of the directory's catalog, or undefined if that is SQLite with journals. `configured` is preferred,
 * because the recorded URL lacks the password and the certificates.
 */
export async function findSharedCatalog(
  directory: string,
  configured: string | undefined,
): Promise<string | undefined> {
  if (!existsSync(directory)) return configured;
  const isDevSite = countDevNodes(directory) > 0;
  const file = await readOwnFile(openOsDisk(isDevSite ? devNodeDirectory(directory, 'node1') : directory), silentLog);
  if (file === undefined) return configured;
  return file.catalog === undefined ? undefined : (configured ?? file.catalog);
}

export function verifyShared(directory: string, url: string, call: CallOptions = {}): AsyncIterable<JobProgress> {
  const work = async (job: JobControl) => {
    await using stack = new AsyncDisposableStack();
    const found = await surveyCatalog(await open(stack, devSiteOf(directory) ?? directory, url), job);
    requireIntact(found, url);
    if (found.records === 0) throw new CopysetError('not_found', `${withoutSecrets(url)} has no catalog`);
  };
  const jobs = new Jobs(systemClock);
  return jobs.follow(jobs.start({ kind: 'catalog-verify', unit: 'records' }, work), call);
}

async function open(stack: AsyncDisposableStack, directory: string, url: string): Promise<Kv> {
  if (!url.startsWith(socketScheme))
    return stack.adopt(await openDatabase(url, directory).catch(withAdvice), (database) => database.close()).kv;
  stack.adopt(await openOsDisk(directory).lock('lock'), (lock) => lock.release());
  const path = devCatalogPath(directory);
  if (!existsSync(path)) throw new CopysetError('catalog.damaged', `the database ${path} is missing`);
  return stack.adopt(await openSqliteKv({ path, random: systemRandom, synchronous: 'full' }), (kv) => kv.close());
}

function withAdvice(cause: unknown): never {
  if (!isCopysetError(cause, 'kv.unreachable')) throw cause;
  const advice = "Start the database, or the nodes if they run etcd themselves, and pass the server's --config.";
  throw new CopysetError(cause.code, `The catalog does not answer: ${cause.message}. ${advice}`, { cause });
}
