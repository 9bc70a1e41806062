/** The drivers for volumes. To add one, write it below src/store/volume/ and add it to `drivers`. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { gatherWhileBusy } from '../../../base/async/gather.ts';
import type { Clock } from '../../../base/clock.ts';
import { systemClock, withWallClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import type { Random } from '../../../base/random.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { RunId, StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { passThreadPool } from '../../disk/os/thread-shares.ts';
import { WatchedDisk } from '../../disk/progress.ts';
import type { DirectReader } from '../../volume/direct-reader.ts';
import { fileMark } from '../../volume/file/file-mark.ts';
import { watchDiskOf } from '../../volume/file/hung-disk.ts';
import { createFileVolume, openFileVolume, readVolumeIdentity } from '../../volume/file/open-file-volume.ts';
import { hdfsDirectReader } from '../../volume/hdfs/hdfs-direct-reader.ts';
import { hdfsMark } from '../../volume/hdfs/hdfs-mark.ts';
import { createHdfsVolume, openHdfsVolume, readHdfsIdentity } from '../../volume/hdfs/open-hdfs-volume.ts';
import type { HdfsPlace } from '../../volume/hdfs/place.ts';
import { watchEngineOf } from '../../volume/hung-engine.ts';
import type { VolumeIdentity } from '../../volume/identity.ts';
import { claimFileName, type MarkFile, markFileName } from '../../volume/mark-file.ts';
import { createS3Volume, openS3Volume, readS3Identity } from '../../volume/s3/open-s3-volume.ts';
import { s3DirectReader } from '../../volume/s3/s3-direct-reader.ts';
import { s3Mark } from '../../volume/s3/s3-mark.ts';
import type { OnOpening } from '../../volume/segment/ledger.ts';
import type { Volume } from '../../volume/volume.ts';
import { makeDirectory } from '../directory/make-directory.ts';
import type { Located, Place } from './engine-location.ts';
import { openHdfsPlace } from './hdfs-location.ts';
import type { Borrower, KeptVolumes } from './kept-volumes.ts';
import { checkS3Location, openS3Location } from './s3-location.ts';
import type { VolumeClaims } from './volume-claims.ts';

export type NewVolume = {
  readonly storeId: StoreId;
  readonly volumeId: VolumeId;
  readonly clock: Clock;
  readonly random: Random;
};

export type ExistingVolume = NewVolume & {
  /** The buffers for reading blocks. */
  readonly memory?: BlockMemory;
  /** How long a volume in a storage engine stays locked after its server crashed. Each driver has its own default. */
  readonly leaseTtlMs?: number;
  /**
   * The current run (see directory/run.ts). If a volume in a storage engine is locked by this run, its owner has
   * crashed.
   */
  readonly run?: RunId | undefined;
  /** Decides whether the volume may be taken. */
  readonly claims?: VolumeClaims | undefined;
  readonly kept?: KeptVolumes | undefined;
  readonly onOpening?: OnOpening | undefined;
  readonly onDamage: (address: BlockAddress) => void;
  /** Called when background work fails. */
  readonly onProblem: (error: CopysetError) => void;
};

export type VolumeDriver = {
  /** Creates a volume. `path` is an empty or missing directory or URL prefix, as the operator wrote it. */
  create(path: string, volume: NewVolume): Promise<unknown>;
  open(path: string, volume: ExistingVolume): Promise<Volume>;
  identify(path: string): Promise<Pick<VolumeIdentity, 'storeId' | 'volumeId'>>;
  /** Only a volume in a storage engine can be read by a node that does not own it. */
  openReader?(url: string, memory: BlockMemory | undefined): Promise<DirectReader>;
};

type EngineVolume<P extends Place> = Omit<ExistingVolume, 'leaseTtlMs' | 'claims'> &
  Located<P> & { readonly limits: Pick<ExistingVolume, 'leaseTtlMs'>; admit(options: CallOptions): Promise<void> };

/** A driver for volumes in a storage engine. `locate` opens a client, which is closed after use or with the volume. */
function inEngine<P extends Place>(engine: {
  checkNew?(url: string): void;
  locate(url: string): Promise<Located<P>>;
  create(volume: NewVolume & { readonly place: P }): Promise<unknown>;
  identify(place: P): Promise<VolumeIdentity>;
  open(volume: EngineVolume<P>): Promise<Volume>;
  mark(place: P, fileName: string): MarkFile;
  reader(place: P, memory: BlockMemory | undefined): DirectReader;
}): VolumeDriver {
  const withPlace = async <T>(url: string, work: (place: P) => Promise<T>): Promise<T> => {
    const { place } = await engine.locate(url);
    try {
      return await work(place);
    } finally {
      place.client.close();
    }
  };
  return {
    create: async (url, volume) => {
      engine.checkNew?.(url);
      await withPlace(url, (place) => engine.create({ ...volume, place }));
    },
    identify: (url) => withPlace(url, (place) => engine.identify(place)),
    openReader: async (url, memory) => engine.reader((await engine.locate(url)).place, memory),
    open: async (url, { leaseTtlMs, claims, ...volume }) => {
      const located = await engine.locate(url);
      try {
        const limits = leaseTtlMs === undefined ? {} : { leaseTtlMs };
        const markFile = engine.mark(located.place, markFileName);
        const claimFile = engine.mark(located.place, claimFileName);
        const admit = async (call: CallOptions) => claims?.admit(volume.volumeId, { claimFile, markFile }, call);
        const plain = await engine.open({ ...volume, ...located, limits, admit });
        const opened = Object.assign(watchEngineOf(plain, volume.clock), { markFile });
        return (await claims?.hold(opened, { claimFile, markFile })) ?? opened;
      } catch (error) {
        located.place.client.close();
        throw error;
      }
    },
  };
}

/** `locate` opens the client for a URL. A simulation passes `open` to observe the volumes. */
export function hdfsDriver(locate: (url: string) => Promise<Located<HdfsPlace>>, open = openHdfsVolume): VolumeDriver {
  return inEngine({
    locate,
    create: createHdfsVolume,
    identify: readHdfsIdentity,
    open,
    mark: hdfsMark,
    reader: hdfsDirectReader,
  });
}

/** The drivers by URL scheme. A path without a scheme is a local directory. */
export type VolumeDrivers = Readonly<Record<string, VolumeDriver>>;

const drivers: VolumeDrivers = {
  '': {
    create: async (path, volume) => {
      await makeDirectory(path);
      await createFileVolume({ disk: openOsDisk(path), ...volume });
    },
    open: async (path, { claims, kept, ...volume }) => {
      const disk = openOsDisk(path);
      const [markFile, claimFile] = [fileMark(disk), fileMark(disk, claimFileName)];
      const admit = async () => claims?.admit(volume.volumeId, { claimFile, markFile }, {});
      const gather = gatherWhileBusy(systemClock);
      const open = async (borrower: Borrower) => {
        const watched = new WatchedDisk(disk, { clock: systemClock, passThreads: passThreadPool });
        const plain = await openFileVolume({ disk: watched.disk, gather, ...volume, ...borrower });
        return Object.assign(await watchDiskOf(plain, watched, systemClock), { markFile });
      };
      const borrower = { ...volume, admit };
      const opened = await (kept?.borrow(volume.volumeId, path, borrower, open) ?? open(borrower));
      return (await claims?.hold(opened, { claimFile, markFile }, { isInEngine: false })) ?? opened;
    },
    identify: (path) => readVolumeIdentity(openOsDisk(path)),
  },
  s3: inEngine({
    checkNew: checkS3Location,
    locate: openS3Location,
    create: createS3Volume,
    identify: readS3Identity,
    // The volume compares its times with those of the service, which checks only the system clock, in signatures.
    open: (volume) => openS3Volume({ ...volume, clock: withWallClock(volume.clock, () => systemClock.wallMs()) }),
    mark: s3Mark,
    reader: s3DirectReader,
  }),
  hdfs: hdfsDriver(openHdfsPlace),
};

export function driverOf(path: string, among = drivers): VolumeDriver {
  const [, scheme = ''] = /^([a-z0-9]+):\/\//.exec(path) ?? [];
  const driver = among[scheme];
  if (driver !== undefined) return driver;
  throw new CopysetError('request.invalid', `${path}: a volume is a directory, or a URL with s3:// or hdfs://`);
}

/**
 * Returns a reader for a volume that another node owns, or undefined if the volume is not in a storage engine. The
 * first call opens the client. If that fails, for example because this node lacks the credentials, the next call tries
 * again.
 */
export function openDirectReader(url: string, memory?: BlockMemory, among = drivers): DirectReader | undefined {
  const driver = driverOf(url, among);
  const openReader = driver.openReader?.bind(driver);
  if (openReader === undefined) return undefined;
  let opening: Promise<DirectReader> | undefined;
  const open = () => {
    opening ??= openReader(url, memory).catch((cause: Error) => {
      opening = undefined;
      throw new CopysetError('volume.gone', cause.message, { cause });
    });
    return opening;
  };
  return {
    read: async (location, options) => (await open()).read(location, options),
    identify: async (options) => (await open()).identify(options),
    close: () => void opening?.then((reader) => reader.close(), throwIfBug),
  };
}
