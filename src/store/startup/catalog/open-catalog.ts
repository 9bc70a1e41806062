/**
 * The catalog of one machine: a SQLite database, and journals on several volumes in which every commit becomes durable.
 * A lost or damaged database is rebuilt from the journals before requests are served. If too few journals are
 * available, the start reports the missing ones and waits for them.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { gatherWhileBusy } from '../../../base/async/gather.ts';
import type { Clock } from '../../../base/clock.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { JobControl, Jobs } from '../../../base/jobs/jobs.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { sh } from '../../../base/shell.ts';
import type { CatalogService, VerifyScope } from '../../../contracts/admin/catalog-service.ts';
import type { CatalogStatus, Finding } from '../../../contracts/admin/contract.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Remaining } from '../../kv/journal/core/recovery.ts';
import type { JournalPlace } from '../../kv/journal/files.ts';
import type { JournalPlaceStatus } from '../../kv/journal/group.ts';
import type { JournalVerification } from '../../kv/journal/inspect.ts';
import { type JournaledKv, openJournaledKv } from '../../kv/journal/journaled-kv.ts';
import type { Damage } from '../../kv/journal/member.ts';
import type { RebuildProgress } from '../../kv/journal/options.ts';
import type { JournalScrub, ScrubOptions } from '../../kv/journal/scrub.ts';
import type { Kv } from '../../kv/kv.ts';
import { verifyCatalogFile } from '../../kv/sqlite/snapshots.ts';
import type { SqliteKv } from '../../kv/sqlite/sqlite-kv.ts';
import type { Verification, VerifyOptions } from '../../kv/verification.ts';
import type { StoreDirectory } from '../directory/store-directory.ts';
import type { KnownVolume } from '../directory/store-file.ts';
import { forgetAcceptance, isLossAccepted, useAcceptance } from './accepted-loss.ts';
import { databasePath, openDatabase, setDatabaseAside } from './database.ts';
import { createJournalFolder, journalPlace } from './journal-places.ts';

export type OpenCatalogOptions = CallOptions & {
  readonly directory: StoreDirectory;
  /** The folder of the database. */
  readonly folder: string;
  readonly jobs: Jobs;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly onRebuild?: (progress: RebuildProgress) => void;
  /** Checks the database before anything is written to it. If this function rejects, the catalog is not opened. */
  readonly check?: (found: Kv) => Promise<void>;
  /** Whether to wait for missing journals until the signal aborts. If false, missing journals cause an error. */
  readonly waitsForJournals: boolean;
};

export type OpenCatalog = Pick<CatalogService, 'rebuildCatalog'> & {
  readonly kv: Kv;
  /** Only with journals: verifies their files and that of the database. */
  readonly verifyCatalog?: CatalogService['verifyCatalog'];
  /** Only with journals: works like `kv.verify`, but never gives up a database that they could not rebuild. */
  readonly verifyRecords?: Kv['verify'];
  /** Only without journals: describes the damage that `kv` has met since the last call, if any. */
  takeDamage?(): string | undefined;
  /** False if the catalog is in PostgreSQL or etcd. */
  readonly hasJournals: boolean;
  /** True if the database limits its size, even if `status` cannot tell how full it is. */
  readonly hasQuota?: boolean;
  /** Only with a quota: returns the bytes that are left if the database is nearly full. */
  readonly scarceBytes?: (() => number | undefined) | undefined;
  status(): Promise<CatalogStatus>;
  /** Why writes are rejected; undefined if they are not. */
  readOnlyReason(): string | undefined;
  /** The same for `status`. */
  readOnlyIssue(): Issue | undefined;
  /** Whether the catalog is out of space. If so, it accepts only commits that free space. */
  isFull(): boolean;
  /** Call this regularly, so that a database whose disk was full notices when there is space again. */
  checkSpace(options: CallOptions): Promise<void>;
  /** The volumes that have a journal. */
  journalVolumes(): readonly VolumeId[];
  journals(): readonly JournalPlaceStatus[];
  /** Reads and verifies the journals. Any damage is repaired afterwards. */
  scrubJournals(options: ScrubOptions): Promise<readonly JournalScrub[]>;
  /** Moves the journals to these volumes. */
  moveJournals(volumes: readonly KnownVolume[]): Promise<void>;
  /**
   * Resolves when the database cannot be trusted any more. It is rebuilt when the catalog is opened again after
   * `close`.
   */
  readonly failed: Promise<CopysetError>;
  close(): Promise<void>;
};

/** The number of journals of a new store, or the number of volumes if that is smaller. */
export const journalCount = 3;
const retryMs = 1_000;
/** The restart after a failure waits this long, so that the command that has found the damage can still report it. */
const reportMs = 250;

export async function openCatalog(options: OpenCatalogOptions): Promise<OpenCatalog> {
  const { directory, folder, clock, random, log, jobs } = options;
  const { local } = directory;
  if (local.length === 0) {
    throw new CopysetError(
      'request.invalid',
      'the catalog needs a volume on this machine: add a directory to the volumes, or set --catalog',
    );
  }
  const first = directory.initialised ? [] : local.slice(0, journalCount);
  await Promise.all(first.map((known) => createJournalFolder(known, clock)));
  const places = (directory.initialised ? local : first).map(journalPlace);
  const database = await openDatabase({ folder, random, log });
  const kv = await openWithJournals(database, places, options);
  const deps = {
    databasePath: databasePath(folder),
    database,
    verifyJournals: (call: CallOptions) => verifyOpenJournals(kv, call),
  };
  return {
    kv,
    hasJournals: true,
    status: () => catalogStatus(kv),
    readOnlyReason: () => readOnlyIssue(kv, '')?.message,
    readOnlyIssue: () => readOnlyIssue(kv, 'Writes are rejected: '),
    isFull: () => kv.journalStatus().isFull,
    checkSpace: (call) => database.maintain(call),
    journalVolumes: () => kv.journalStatus().members,
    journals: () => kv.journalStatus().places,
    verifyRecords: (call = {}) => verifyRecords(database, deps, call),
    // A journal is repaired from the database, and reading a damaged one would give that up.
    scrubJournals: (scrub) =>
      kv.scrubJournals({ ...scrub, mayRepair: async () => !(await isDamagedLastCopy(deps, scrub)) }),
    moveJournals: async (volumes) => {
      await Promise.all(volumes.map((known) => createJournalFolder(known, clock)));
      await kv.changeJournals(volumes.map(journalPlace));
    },
    failed: database.failed.then((error) => systemClock.sleep(reportMs).then(() => error)),
    close: async () => {
      await kv.close();
      await setAsideIfFailed(database, options);
    },
    verifyCatalog: (scope, call) =>
      jobs.follow(
        jobs.start({ kind: 'catalog-verify', unit: 'revisions' }, (job) => verifyCatalog(deps, scope, job)),
        call,
      ),
    rebuildCatalog: () => {
      throw new CopysetError(
        'precondition_failed',
        'The server is running. Stop it first. A lost or damaged database is rebuilt automatically at the next start.',
      );
    },
  };
}

async function openWithJournals(
  database: SqliteKv,
  journals: readonly JournalPlace[],
  options: OpenCatalogOptions,
): Promise<JournaledKv> {
  const { directory, clock, random, log, onRebuild, waitsForJournals } = options;
  const home = openOsDisk(directory.path);
  const acceptLoss = async (remaining: Remaining) => {
    const isAccepted = await useAcceptance(home, remaining);
    const { revision, lost } = remaining;
    if (isAccepted) log.warn('Continuing without the lost journals, as accepted.', { revision, lost });
    return isAccepted;
  };
  try {
    await options.check?.(database);
    const kv = await openJournaledKv({
      acceptLoss,
      inner: database,
      journals,
      storeId: directory.storeId,
      clock,
      random,
      gather: gatherWhileBusy(systemClock),
      onFailure: ({ id, disk }, error) =>
        log.warn('Journal has failed and will be rebuilt. Check its disk.', { volume: id, path: disk.root, error }),
      ...(onRebuild === undefined ? {} : { progress: onRebuild }),
      ...(waitsForJournals ? { waitFor: waitForJournals(options) } : {}),
    });
    // The catalog has opened, so an accepted loss that was not needed must not apply to a later start.
    await forgetAcceptance(home);
    return kv;
  } catch (error) {
    await database.close();
    await setAsideIfFailed(database, options);
    throw error;
  }
}

/** Sets a failed database aside, so that it is never opened again. The next start rebuilds it. */
async function setAsideIfFailed(database: SqliteKv, { folder, log }: OpenCatalogOptions): Promise<void> {
  if (!database.hasFailed) return;
  await setDatabaseAside(folder);
  log.warn('Catalog database failed and was set aside. It will be rebuilt from the journals.', { folder });
}

/** Returns the function that waits a second between attempts to open the journals. It logs each problem once. */
function waitForJournals({
  directory,
  clock,
  log,
  signal,
}: OpenCatalogOptions): (refusal: CopysetError) => Promise<void> {
  const command = sh`copyset catalog recover --dir ${directory.path}`;
  let isFirst = true;
  let logged: string | undefined;
  return async (refusal) => {
    const isAccepted = await isLossAccepted(openOsDisk(directory.path));
    // After an accepted loss, the first attempt may fail only because the folders for new journals are missing. They
    // are created below.
    const isExpected = isAccepted && isFirst;
    isFirst = false;
    if (!isExpected && refusal.message !== logged) {
      logged = refusal.message;
      log.error(
        'Startup blocked. It continues when the missing journals are available. ' +
          `\`${command}\` names the next step.`,
        { error: refusal },
      );
    }
    if (isAccepted) await createFirstFolders(directory.local, clock);
    await clock.sleep(retryMs, { signal });
  };
}

/** Creates folders for new journals. They are needed when a loss was accepted and no journal is left. */
async function createFirstFolders(volumes: readonly KnownVolume[], clock: Clock): Promise<void> {
  let created = 0;
  for (const known of volumes) {
    if (created < journalCount && (await createJournalFolder(known, clock).catch(() => false))) created += 1;
  }
}

/** The message is the reason, after the text `start`. */
function readOnlyIssue(kv: JournaledKv, start: string): Issue | undefined {
  const { readOnly, isFull, places } = kv.journalStatus();
  const full = `${start}the disk of the catalog or of its journals is full; only deletes are accepted`;
  if (readOnly === undefined) return isFull ? issue('catalog.disk_full', {}, full) : undefined;
  if (!places.some(({ state }) => state === 'missing')) return issue('catalog.read_only', {}, start + readOnly);
  return issue(
    'catalog.read_only',
    {},
    (offer, show) =>
      `${start}${readOnly}. If these disks are lost for good, ${show('copyset catalog accept-loss')} shows what is ` +
      `lost. To accept that, run ${offer('copyset catalog accept-loss --yes')}, and restart the server.`,
  );
}

async function catalogStatus(kv: JournaledKv): Promise<CatalogStatus> {
  const { revision, incarnation } = await kv.status();
  const { members, places } = kv.journalStatus();
  const journals = members.map((id) => {
    const place = places.find((each) => each.id === id);
    const state = place === undefined ? 'missing' : place.state === 'opening' ? 'lagging' : place.state;
    return {
      volume: id,
      path: place?.path ?? '',
      state,
      reason: place?.reason,
      revision: place?.syncedRevision ?? 0,
      bytes: place?.bytes ?? 0,
      damage: describeDamage(place?.damage),
    } as const;
  });
  return { revision, incarnation, journals };
}

function describeDamage(damage: Damage | undefined): string | undefined {
  if (damage?.obstacle === undefined) return damage?.found;
  return `${damage.found}; it cannot be repaired yet: ${damage.obstacle}`;
}

/** An empty folder is normal for a journal that is yet to be filled, but not for one that the server relies on. */
async function verifyOpenJournals(kv: JournaledKv, call: CallOptions): Promise<JournalVerification[]> {
  const { places } = kv.journalStatus();
  return (await kv.verifyJournals(call)).map((journal) => {
    const isInUse = places.some(({ id, state }) => id === journal.id && state === 'ok');
    return isInUse && journal.state === 'empty' ? { ...journal, state: 'missing' } : journal;
  });
}

export type CatalogDependencies = {
  readonly databasePath: string;
  /** The open database, if a server is running. */
  readonly database?: SqliteKv;
  readonly verifyJournals: (options: CallOptions) => Promise<readonly JournalVerification[]>;
};

/** Checks the database and the journals, with or without a running server. Fails if anything is damaged or missing. */
export async function verifyCatalog(
  deps: CatalogDependencies,
  { journalsOnly }: VerifyScope,
  job: JobControl,
): Promise<void> {
  const journals = await deps.verifyJournals(job);
  const findings = [
    ...(journalsOnly ? [] : await checkDatabase(deps, journals, job)),
    ...journals.flatMap(journalFindings),
  ];
  for (const finding of findings) job.find(finding);
  job.advance(Math.max(0, ...journals.map(({ revision }) => revision ?? 0)));
  if (findings.length > 0) throw new CopysetError('catalog.damaged', summaryOf(findings));
}

function summaryOf([first, ...others]: readonly Finding[]): string {
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
  return `${first?.where}: ${first?.problem}${more}. \`copyset catalog recover\` names the remedy.`;
}

/**
 * An open database that finds damage is given up and rebuilt. While the journals could not rebuild it, only its file is
 * read, so that the server keeps serving the intact records.
 */
function verifyDatabase(
  deps: CatalogDependencies,
  journals: readonly JournalVerification[],
  options: VerifyOptions,
): Promise<Verification> {
  return deps.database !== undefined && canRebuild(journals)
    ? deps.database.verify(options)
    : verifyFile(deps, options);
}

/** Works like `verifyDatabase`, but reads the journals only if the database is damaged. */
async function verifyRecords(
  database: SqliteKv,
  deps: CatalogDependencies,
  options: VerifyOptions,
): Promise<Verification> {
  const found = await verifyFile(deps, options);
  return found.problems.length > 0 && canRebuild(await deps.verifyJournals(options)) ? database.verify(options) : found;
}

/** A file that cannot be opened is a finding, too. */
function verifyFile(
  { database, databasePath: path }: CatalogDependencies,
  options: VerifyOptions,
): Promise<Verification> {
  return (database?.examine(options) ?? verifyCatalogFile(path, options)).catch((error: unknown) => {
    throwIfAborted(options.signal);
    if (isCopysetError(error, 'busy', 'closed')) throw error;
    return { revision: 0, records: 0, problems: [toCopysetError(error).message], members: [] };
  });
}

function canRebuild(journals: readonly JournalVerification[]): boolean {
  const intact = journals.filter(({ state, problems }) => state === 'intact' && problems.length === 0);
  return 2 * intact.length > journals.length;
}

async function isDamagedLastCopy(deps: CatalogDependencies, { signal }: CallOptions): Promise<boolean> {
  const { problems } = await verifyFile(deps, { signal });
  return problems.length > 0 && !canRebuild(await deps.verifyJournals({ signal }));
}

async function checkDatabase(
  deps: CatalogDependencies,
  journals: readonly JournalVerification[],
  { signal }: CallOptions,
): Promise<Finding[]> {
  const where = deps.databasePath;
  try {
    const { problems } = await verifyDatabase(deps, journals, { signal });
    return problems.map((problem) => ({ where, problem }));
  } catch (error) {
    throwIfAborted(signal);
    return [{ where, problem: toCopysetError(error).message }];
  }
}

function journalFindings({ path, state, problems }: JournalVerification): Finding[] {
  const found = problems.map(({ file, problem }) => ({ where: file === '' ? path : `${path}/${file}`, problem }));
  if (state === 'intact' || found.length > 0) return found;
  return state === 'empty' ? [] : [{ where: path, problem: `the journal is ${state}` }];
}
