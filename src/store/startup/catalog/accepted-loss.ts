/**
 * Lets a store start again after too many journals were lost at the same time. An operator accepts that the store
 * continues with the remaining metadata, and this decision is written to a file in the data directory. The server uses
 * the decision only once, only if it cannot start otherwise, and only if the loss is no greater than the operator was
 * shown.
 */
import { resolve } from 'node:path';
import { compareBytes, fromUtf8, utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { allVersions, versionCodec } from '../../catalog/records/version.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Refusal, Remaining } from '../../kv/journal/core/recovery.ts';
import { examineJournals } from '../../kv/journal/inspect.ts';
import { inspectCatalogFile } from '../../kv/sqlite/catalog-file.ts';
import { readFoundVolumes } from '../directory/found-volumes.ts';
import { readStoreDirectory } from '../directory/open-directory.ts';
import type { StoreDirectory } from '../directory/store-directory.ts';
import { refuseMissingDisk } from '../volumes/volumes.ts';
import { databasePath } from './database.ts';
import { journalPlace } from './journal-places.ts';

const fileName = 'accepted-loss.json';

type Acceptance = { readonly revision: number; readonly lost: readonly VolumeId[] };

/** What an operator must know before accepting a loss. */
export type JournalLoss = {
  /** Why the store cannot start. */
  readonly reason: string;
  /** The code is `catalog.damaged` if the database does not belong to the journals. */
  readonly code: Refusal['code'];
  readonly lost: readonly { readonly volume: VolumeId; readonly path: string | undefined; readonly problem: string }[];
  /**
   * The journal or database that the store continues with. `newestObject` is the time when its newest object was
   * written, if known.
   */
  readonly kept: {
    readonly source: 'journal' | 'database';
    readonly path: string;
    readonly revision: number;
    readonly newestObject: string | undefined;
  };
  /** A damaged journal has commits up to this revision, but they cannot be used. */
  readonly unusableRevision: number | undefined;
  /** Paths of the volumes that can hold a new journal. */
  readonly disksLeft: readonly string[];
};

/**
 * Describes what would be lost, or returns undefined if the store can start without a loss. This function changes
 * nothing, and also works while a server is waiting for journals.
 */
export async function findJournalLoss(path: string): Promise<JournalLoss | undefined> {
  const store = await readStore(path);
  if (!store.initialised) throw new CopysetError('not_found', `${path} does not contain a store`);
  if (store.catalog !== undefined)
    throw new CopysetError('precondition_failed', `the catalog is at ${store.catalog} and has no journals`);
  const file = databasePath(`${path}/catalog`);
  const database = inspectCatalogFile(file, allVersions);
  const { refusal, remaining, journals, newestChanges } = await examineJournals({
    places: store.local.map(journalPlace),
    storeId: store.storeId,
    inner: database,
    clock: systemClock,
  });
  // The store is initialised, so it is not enough that an empty catalog could be opened.
  if (remaining === undefined || Math.max(remaining.revision, database.revision) === 0)
    throw new CopysetError('journal.missing', 'the database and all journals are missing, empty or unusable');
  if (refusal === undefined) return undefined;
  const { journal, revision, lost, unusable } = remaining;
  const pathOf = (id: VolumeId) => store.known.find((known) => known.id === id)?.path;
  const puts = newestChanges.flatMap(({ puts }) => puts).filter(({ key }) => isVersion(key));
  const newest = journal === undefined ? database.newestValue : puts.at(-1)?.value;
  return {
    reason: refusal.reason,
    code: refusal.code,
    lost: lost.map((volume) => ({ volume, path: pathOf(volume), problem: journals.get(volume) ?? 'not configured' })),
    kept: {
      source: journal === undefined ? 'database' : 'journal',
      path: journal === undefined ? file : (pathOf(journal.id) ?? ''),
      revision,
      newestObject: newest === undefined ? undefined : new Date(versionCodec.decode(newest).modifiedAtMs).toISOString(),
    },
    unusableRevision: unusable,
    disksLeft: await findDisks(store),
  };
}

/** Reads the data directory without locking or changing it. */
export async function readStore(path: string): Promise<StoreDirectory> {
  const home = openOsDisk(path);
  const options = { home, path, clock: systemClock, random: systemRandom, log: silentLog };
  return await readStoreDirectory(options, await readFoundVolumes(home));
}

function isVersion(key: Uint8Array): boolean {
  return compareBytes(key, allVersions.from) >= 0 && compareBytes(key, allVersions.to) < 0;
}

/**
 * Records that the operator accepts the loss. The next server that starts, or a server that is waiting now, continues
 * with the remaining metadata. If the store has no disk left for a new journal, `newDisk` must name an empty directory,
 * which becomes a volume, and the server must be stopped.
 */
export async function acceptJournalLoss(path: string, loss: JournalLoss, newDisk?: string): Promise<void> {
  const added = await ensureDisk(path, loss.disksLeft, newDisk);
  const lost = [...loss.lost.map(({ volume }) => volume), ...added];
  const acceptance: Acceptance = { revision: loss.kept.revision, lost };
  await replaceFile(openOsDisk(path), fileName, utf8(`${JSON.stringify(acceptance)}\n`));
}

async function findDisks(store: StoreDirectory): Promise<string[]> {
  const found = await Promise.all(store.local.map(({ path }) => store.identifyVolume(path).catch(() => undefined)));
  return store.local.filter(({ id }, at) => found[at]?.id === id).map(({ path }) => path);
}

/** Creates a volume at `newDisk` if no disk is left for a journal. Returns the id of that volume, if any. */
async function ensureDisk(home: string, disksLeft: readonly string[], newDisk?: string): Promise<VolumeId[]> {
  if (disksLeft.length > 0) {
    if (newDisk === undefined || disksLeft.includes(resolve(newDisk))) return [];
    throw new CopysetError(
      'precondition_failed',
      `The store still has a disk for a new journal: ${disksLeft.join(', ')}. Run the command without a path.`,
    );
  }
  if (newDisk === undefined || isUrl(newDisk)) {
    throw new CopysetError(
      'precondition_failed',
      'No disk is left for a new journal, and a storage engine cannot hold one. Stop the server, and name a ' +
        'directory on a new disk: copyset catalog accept-loss --yes PATH',
    );
  }
  await refuseMissingDisk(resolve(newDisk), { home, others: [], clock: systemClock });
  const lock = await openOsDisk(home).lock('lock');
  try {
    const store = await readStore(home);
    return [(await store.makeOrRegister(resolve(newDisk))).id];
  } finally {
    await lock.release();
  }
}

export async function isLossAccepted(home: Disk): Promise<boolean> {
  return (await home.stat(fileName)) !== undefined;
}

export async function forgetAcceptance(home: Disk): Promise<void> {
  if (!(await isLossAccepted(home))) return;
  await home.remove(fileName);
  await home.syncDirectory('');
}

/** Whether the operator accepted this loss. The recorded decision is deleted, so that it applies only once. */
export async function useAcceptance(home: Disk, remaining: Remaining): Promise<boolean> {
  const bytes = await readWholeFile(home, fileName);
  if (bytes === undefined) return false;
  await forgetAcceptance(home);
  return covers(bytes, remaining);
}

/** Whether the next start would continue despite this loss. */
export async function hasAcceptance(path: string, { kept, lost }: JournalLoss): Promise<boolean> {
  const bytes = await readWholeFile(openOsDisk(path), fileName);
  return bytes !== undefined && covers(bytes, { revision: kept.revision, lost: lost.map(({ volume }) => volume) });
}

function covers(acceptance: Uint8Array, remaining: Pick<Remaining, 'revision' | 'lost'>): boolean {
  const { revision, lost } = JSON.parse(fromUtf8(acceptance) ?? '') as Acceptance;
  return remaining.revision >= revision && remaining.lost.every((id) => lost.includes(id));
}
