/**
 * Finds out in which state a catalog is, for `copyset catalog recover`. It asks the server first, and then looks where
 * the catalog is kept. It takes no lock, so it also works beside a server that is waiting for its catalog.
 */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { deadline, systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { VerifyScope } from '../../contracts/admin/catalog-service.ts';
import type { AdminService, Finding, StoreStatus } from '../../contracts/admin/contract.ts';
import { countDevNodes, devNodeDirectory, devSiteOf } from '../../contracts/admin/dev-site.ts';
import { issueCodes } from '../../contracts/admin/issue-codes.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import { firstCheckedLevel } from '../../contracts/storage/format-level.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { uncheckedError } from '../kv/checksum.ts';
import { verifyCatalogFile } from '../kv/sqlite/snapshots.ts';
import { surveySite } from '../managed-etcd/recovery/recover-site.ts';
import { findJournalLoss, hasAcceptance, type JournalLoss, readStore } from '../startup/catalog/accepted-loss.ts';
import { socketScheme, withoutSecrets } from '../startup/catalog/catalog-url.ts';
import { databasePath } from '../startup/catalog/database.ts';
import { canRebuild } from '../startup/catalog/offline-catalog.ts';
import { devCatalogPath } from '../startup/dev-directory.ts';
import { becomeFileOwner } from '../startup/directory/file-owner.ts';
import { unfinishedRestore } from '../startup/directory/open-directory.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import { findSiteFile } from '../startup/site/site-file.ts';
import { findStoreId } from './checks/catalog.ts';

/** The state of a catalog. `message` describes it in full sentences. */
export type CatalogFinding = { readonly message: string } & (
  | { readonly state: 'healthy' | 'degraded' | 'old' | 'volumes_withheld' | 'database_damaged' }
  | { readonly state: 'node_excluded' | 'journal_damaged' | 'unsafe_to_stop' }
  | { readonly state: 'stopped' | 'unknown' | 'needs_server' | 'loss_accepted' | 'other_store' | 'database_mismatch' }
  | { readonly state: 'journals_lost'; readonly loss: JournalLoss }
  | { readonly state: 'members_damaged'; readonly silent: readonly string[] }
  | ({ readonly state: 'majority_lost' } & LostMajority)
  /** `command` is the command line that the hint quotes, if any. */
  | { readonly state: 'waiting'; readonly hint: string; readonly command: string | undefined }
  | {
      readonly state: 'no_store' | 'lost' | 'restore_unfinished' | 'database_unreachable' | 'database_empty';
      /** A volume in a storage engine, which may have a copy of the catalog. */
      readonly engine?: string | undefined;
    }
);

export type LostMajority = { readonly silent: readonly string[]; readonly hasEveryCommit: boolean };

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
  const damage = answer.issues.find(({ code }) => code === 'catalog.damaged');
  if (damage !== undefined && answer.database?.managed !== undefined && local !== undefined)
    return examineWithoutStatus(local, new CopysetError('catalog.damaged', damage.message));
  if (answer.catalog.journals.length === 0) return judgeStatus(answer);
  return examineRunning(admin, answer, local?.directory);
}

/** Finds the problem of a running server that must be solved first. */
export function judgeStatus({ issues }: Pick<StoreStatus, 'issues'>): CatalogFinding {
  const problems = issues.filter(({ severity }) => severity === 'problem').map(({ code }) => code);
  if (problems.includes('catalog.read_only'))
    return { state: 'degraded', message: 'Too few journals work, so writes are rejected.' };
  if (problems.includes('volume.withheld'))
    return { state: 'volumes_withheld', message: 'This catalog is a copy. Some volumes were used with a later one.' };
  if (problems.includes('volume.unlisted'))
    return { state: 'degraded', message: 'The catalog lacks a volume that was added later. Bring that back first.' };
  if (problems.includes('catalog.old'))
    return { state: 'old', message: 'The catalog is older than the volumes. No blocks are deleted until you decide.' };
  const others = [...new Set(problems.filter((code) => code.startsWith('catalog.')))];
  if (others.length > 0)
    return { state: 'degraded', message: others.map((code) => issueCodes[code]?.meaning ?? code).join(' ') };
  const rest = problems.length === 0 ? '' : ' The store has other problems, which its status shows.';
  return { state: 'healthy', message: `The catalog works and needs no recovery.${rest}` };
}

/** A server goes on with its open files after they were deleted or damaged, so its status is not enough. */
async function examineRunning(admin: AdminService, status: StoreStatus, directory?: string): Promise<CatalogFinding> {
  const found = judgeStatus(status);
  // A server restarts when it finds damage in its database, so this command reads the file itself if it can.
  const findings = await verifyOnServer(admin, { journalsOnly: directory !== undefined });
  const { journals } = status.catalog;
  const bad = journals.filter(
    ({ path }) => path === '' || findings.some(({ where }) => `${where}/`.startsWith(`${path}/`)),
  );
  const isReadOnly = status.issues.some(({ code }) => code === 'catalog.read_only');
  let damage: CatalogFinding | undefined;
  if (directory !== undefined) {
    await becomeFileOwner(directory);
    try {
      damage = await examineSqlite(directory);
    } catch (error) {
      if (!isCopysetError(error, 'busy')) throw error;
      return examineRunning(admin, status); // The server writes too much for another process to read the whole file.
    }
    // Journals that are being written cannot be compared reliably.
    const loss = isReadOnly && damage === undefined ? await examineJournals(directory) : undefined;
    if (loss !== undefined && loss.state !== 'lost') return loss;
  }
  // The verification accepts an empty journal that the server has given up, but such a journal rebuilds nothing.
  const unusable = journals.filter((each) => bad.includes(each) || (damage !== undefined && each.state !== 'ok'));
  const paths = unusable.map(({ path, volume }) => path || volume).join(', ');
  const message = `Of the ${journals.length} journals, these are damaged or missing: ${paths}.`;
  if (2 * unusable.length >= journals.length)
    return { state: 'unsafe_to_stop', message: damage ? `${damage.message} ${message}` : message };
  if (damage !== undefined) return damage;
  if (directory === undefined && isReadOnly) return { state: 'needs_server', message: found.message };
  const [first] = findings;
  if (found.state !== 'healthy' || first === undefined) return found;
  if (bad.length > 0) return { state: 'journal_damaged', message };
  return { state: 'needs_server', message: `The verification of ${first.where} failed: ${first.problem}.` };
}

async function verifyOnServer(admin: AdminService, scope: VerifyScope): Promise<Finding[]> {
  const found: Finding[] = [];
  for await (const { findings = [], state, error, errorCode = 'bug' } of admin.verifyCatalog(scope)) {
    found.push(...findings);
    if (state === 'failed' && found.length === 0)
      throw new CopysetError(errorCode, `The catalog could not be verified: ${error}`);
  }
  return found;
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
  // A file of SQLite without checksums would count as damaged.
  if (store.formatLevel < firstCheckedLevel && !isUrl(place ?? '')) throw uncheckedError(`The store in ${directory}`);
  if (place === undefined && store.initialised) {
    const damage = (await examineJournals(directory, engine)) ?? (await examineSqlite(directory));
    if (damage?.state === 'database_damaged' && !(await canRebuild(store)))
      return { state: 'lost', message: `${damage.message} No journal can be read completely.`, engine };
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
  const problem = await examineExternal(catalog, store, engine);
  return problem ?? notServing(failure, 'The database answers and has a catalog.');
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
    if (loss === undefined) return undefined;
    if (await hasAcceptance(directory, loss))
      return { state: 'loss_accepted', message: 'The loss of the journals was accepted.' };
    if (loss.code === 'catalog.damaged')
      return { state: 'database_mismatch', message: `The database in ${directory} does not belong to the journals.` };
    return { state: 'journals_lost', message: `The store cannot continue by itself: ${loss.reason}.`, loss };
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
  if (statSync(path).size === 0) return `The database ${path} is empty.`;
  const [problem] = (await verifyCatalogFile(path)).problems;
  return problem === undefined ? undefined : `The database is damaged: ${problem}.`;
}

async function examineExternal(
  url: string,
  store: StoreDirectory,
  engine?: string,
): Promise<CatalogFinding | undefined> {
  const name = withoutSecrets(url);
  try {
    const id = await findStoreId(url);
    if (id === undefined) return { state: 'database_empty', message: `${name} has no catalog.`, engine };
    const isNewDirectory = store.catalog === undefined && store.known.length === 0;
    if (isNewDirectory || id === store.storeId) return undefined;
    return { state: 'other_store', message: `${name} has the catalog of store ${id}, not of ${store.storeId}.` };
  } catch (error) {
    if (isCopysetError(error, 'format.unknown_version')) throw error;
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
    const { silent, answering, hasEveryCommit } = await surveySite(directory, { force: false, maxVerifyMs: 60_000 });
    const names = silent.map(({ name }) => name);
    const [damage] = answering.flatMap((survey) => survey.damage ?? []);
    if (damage !== undefined) return { state: 'members_damaged', message: damage, silent: names };
    const message = isInRecovery
      ? 'A recovery was interrupted. The nodes that took part serve nothing until it is repeated.'
      : 'No node that answers can read the catalog, because etcd has no majority.';
    return { state: 'majority_lost', message, silent: names, hasEveryCommit };
  } catch (error) {
    if (!isCopysetError(error, 'precondition_failed', 'busy')) throw error;
    if (halted !== undefined && !isInRecovery) return { state: 'node_excluded', message: halted };
    const hint = String(error.details.hint ?? 'wait, and run this command again');
    const command = error.details.command?.toString();
    return { state: 'waiting', message: `${error.message}.\nThis node reports: ${failure.message}`, hint, command };
  }
}
