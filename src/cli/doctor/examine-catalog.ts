/**
 * Collects the facts for `copyset catalog recover`. It asks the server first, and then looks where the catalog is
 * kept. It takes no lock, so it also works beside a server that is waiting for its catalog.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { deadline, systemClock } from '../../base/clock.ts';
import { managedCatalog } from '../../base/config/value.ts';
import { isUrl } from '../../base/config/volume-location.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { AdminService, StoreStatus } from '../../clients/admin/contract.ts';
import { countDevNodes, devNodeDirectory, devSiteOf } from '../../clients/admin/dev-site.ts';
import { quickCheck } from '../../store/kv/sqlite/catalog-file.ts';
import { surveySite } from '../../store/managed-etcd/recovery/recover-site.ts';
import { findJournalLoss, readStore } from '../../store/startup/catalog/accepted-loss.ts';
import { socketScheme, withoutSecrets } from '../../store/startup/catalog/catalog-url.ts';
import { databasePath } from '../../store/startup/catalog/database.ts';
import { devCatalogPath } from '../../store/startup/dev-site.ts';
import { becomeFileOwner } from '../../store/startup/directory/file-owner.ts';
import { unfinishedRestore } from '../../store/startup/directory/open-directory.ts';
import { findSiteFile } from '../../store/startup/site/site-file.ts';
import { hasStore } from './catalog.ts';
import { type CatalogFinding, judgeStatus } from './recovery-advice.ts';

const statusTimeoutMs = 30_000;

/** The data directory, and the value of the option `catalog`. */
type Local = { readonly directory: string; readonly catalog: string | undefined };

/** `local` is undefined if the server is on another machine. */
export async function examineCatalog(admin: AdminService, local: Local | undefined): Promise<CatalogFinding> {
  const answer = await askServer(admin);
  if (answer instanceof CopysetError) {
    if (local !== undefined) return examineWithoutStatus(local, answer);
    return { state: 'needs_server', message: `The catalog could not be examined: ${answer.message}.` };
  }
  const found = judgeStatus(answer);
  if (answer.catalog.journals.length === 0) return found;
  const isReadOnly = answer.issues?.some(({ code }) => code === 'catalog.read_only');
  if (local === undefined) return isReadOnly ? { state: 'needs_server', message: found.message } : found;
  await becomeFileOwner(local.directory);
  // Journals that are being written cannot be compared reliably.
  return (await (isReadOnly ? examineJournals(local.directory) : examineSqlite(local.directory))) ?? found;
}

/** Rejects only if the failure says nothing about the store, such as a missing permission. */
async function askServer(admin: AdminService): Promise<StoreStatus | CopysetError> {
  using limit = deadline(systemClock, statusTimeoutMs, 'waiting for the status');
  try {
    return await admin.status({}, limit);
  } catch (error) {
    if (!isCopysetError(error) || isCopysetError(error, 'access.denied', 'request.invalid', 'bug')) throw error;
    return error;
  }
}

async function examineWithoutStatus({ directory, catalog }: Local, failure: CopysetError): Promise<CatalogFinding> {
  await becomeFileOwner(directory);
  const isDevSite = countDevNodes(directory) > 0;
  const store = await readStore(isDevSite ? devNodeDirectory(directory, 'node1') : directory);
  // A node that has lost store.json may still have journals from its time as a single server.
  const isSingle = store.initialised && !existsSync(join(directory, 'site.json'));
  const place = store.catalog ?? (isSingle ? undefined : catalog);
  const engine = store.known.find(({ path }) => isUrl(path))?.path;
  if (place === unfinishedRestore)
    return { state: 'restore_unfinished', message: 'A restore has not finished.', engine };
  if (place === managedCatalog) return examineManaged(directory, failure);
  if (place === undefined && store.initialised) {
    const damage = (await examineJournals(directory, engine)) ?? (await examineSqlite(directory));
    return damage ?? notServing(failure, 'The database of the catalog is intact, and enough journals are left.');
  }
  if (place === undefined && !isDevSite) return { state: 'no_store', message: `${directory} has no store.` };
  if (place === undefined || place.startsWith(socketScheme)) {
    const message = await findDamage(devCatalogPath(devSiteOf(directory) ?? directory));
    return message === undefined ? notServing(failure, 'The database is intact.') : { state: 'lost', message, engine };
  }
  // The recorded URL lacks the password and the certificates.
  if (catalog === undefined || !isUrl(catalog))
    return notServing(
      failure,
      `The catalog at ${place} was not examined; that needs its URL in --catalog or --config.`,
    );
  return (await examineExternal(catalog, engine)) ?? notServing(failure, 'The database answers and has a catalog.');
}

/** The admin client adds `isStore` if nothing listens on the socket. */
function isStopped({ details }: CopysetError): boolean {
  return details.isStore !== undefined;
}

function notServing(failure: CopysetError, seen: string): CatalogFinding {
  if (!isStopped(failure))
    return { state: 'unknown', message: `The server gives no status: ${failure.message}. ${seen}` };
  return {
    state: 'stopped',
    message: `${seen} No server answers, and only a server can tell whether the catalog is current.`,
  };
}

async function examineJournals(directory: string, engine?: string): Promise<CatalogFinding | undefined> {
  try {
    const loss = await findJournalLoss(directory);
    return loss && { state: 'journals_lost', message: `The store cannot continue by itself: ${loss.reason}.`, loss };
  } catch (error) {
    if (!isCopysetError(error, 'journal.missing')) throw error;
    return { state: 'lost', message: `The catalog cannot be opened: ${error.message}.`, engine };
  }
}

async function examineSqlite(directory: string): Promise<CatalogFinding | undefined> {
  const message = await findDamage(databasePath(join(directory, 'catalog')));
  return message === undefined ? undefined : { state: 'database_damaged', message };
}

async function findDamage(path: string): Promise<string | undefined> {
  if (!existsSync(path)) return `The database ${path} is missing.`;
  try {
    await quickCheck(path);
    return undefined;
  } catch (error) {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    return `The database is damaged: ${error.message}.`;
  }
}

async function examineExternal(url: string, engine: string | undefined): Promise<CatalogFinding | undefined> {
  const name = withoutSecrets(url);
  try {
    return (await hasStore(url)) ? undefined : { state: 'database_empty', message: `${name} has no catalog.`, engine };
  } catch (error) {
    return { state: 'database_unreachable', message: `${name} cannot be used: ${(error as Error).message}.`, engine };
  }
}

async function examineManaged(directory: string, failure: CopysetError): Promise<CatalogFinding> {
  const file = await findSiteFile(directory);
  if (file === undefined) return { state: 'no_store', message: `${directory} has no site.json.` };
  const { halted, replaced } = file;
  if (halted !== undefined && replaced === undefined) return { state: 'node_excluded', message: halted };
  if (isStopped(failure)) return notServing(failure, 'The members of etcd were not examined.');
  const isInRecovery = replaced?.attempt !== undefined;
  try {
    const { silent } = await surveySite(directory, { force: false });
    const message = isInRecovery
      ? 'A recovery was interrupted. The nodes that took part serve nothing until it is repeated.'
      : 'No node that answers can read the catalog, because etcd has no majority.';
    return { state: 'majority_lost', message, silent: silent.map(({ name }) => name) };
  } catch (error) {
    if (!isCopysetError(error, 'precondition_failed', 'busy')) throw error;
    if (halted !== undefined && !isInRecovery) return { state: 'node_excluded', message: halted };
    const hint = String(error.details.hint ?? 'wait, and run this command again');
    return { state: 'waiting', message: `${error.message}.\nThis node reports: ${failure.message}`, hint };
  }
}
