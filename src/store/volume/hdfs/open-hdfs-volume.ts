/**
 * Creates HDFS volumes in empty directories, and opens existing volumes. Opening never creates a volume. Its steps are
 * safe only in this order: check the identity, become the owner, and read the index.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { RunId, StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { Capacity } from '../capacity.ts';
import {
  assertIdentity,
  decodeIdentity,
  encodeIdentity,
  type NewIdentity,
  newIdentity,
  type VolumeIdentity,
} from '../identity.ts';
import { openPackedVolume, type PackedVolume } from '../packs/packed-volume.ts';
import { volumeError } from '../remote-calls.ts';
import type { OnOpening } from '../segment/ledger.ts';
import { HdfsPackFiles } from './hdfs-pack-files.ts';
import { Owner } from './owner.ts';
import { dataPath, type HdfsPlace, identityPath, placeText, uploadsPath } from './place.ts';

export type CreateHdfsVolume = NewIdentity & { readonly place: HdfsPlace };

/** Rejects with `not_empty` if the directory contains anything. */
export async function createHdfsVolume(create: CreateHdfsVolume, options: CallOptions = {}): Promise<VolumeIdentity> {
  const { place } = create;
  try {
    await assertEmpty(place, options);
    const identity = newIdentity(create);
    await place.client.makeDirectory(dataPath(place, 0), options);
    const bytes = encodeIdentity(identity, 'copyset-volume-hdfs');
    const { replication, blockBytes } = place;
    await place.client.write(identityPath(place), bytes, { ...options, replication, blockBytes });
    return identity;
  } catch (error) {
    if (isCopysetError(error, 'already_exists')) throw notEmpty(place, 'identity.json');
    if (isCopysetError(error, 'request.invalid')) throw error;
    throw volumeError(error, placeText(place));
  }
}

async function assertEmpty(place: HdfsPlace, options: CallOptions): Promise<void> {
  const found = await place.client.stat(place.root, options);
  if (found === undefined) return;
  if (!found.isDirectory)
    throw new CopysetError('request.invalid', `${place.root} is a file; choose an empty directory`);
  for await (const [first] of place.client.list(place.root, options)) {
    if (first !== undefined) throw notEmpty(place, first.name);
  }
}

function notEmpty(place: HdfsPlace, name: string): CopysetError {
  return new CopysetError('not_empty', `${placeText(place)} contains ${name}; choose an empty directory for a volume`);
}

export type OpenHdfsVolume = {
  /** The location of the volume. Closing the volume also closes this client. */
  readonly place: HdfsPlace;
  readonly storeId: StoreId;
  /** If given, the volume must have this id. */
  readonly volumeId?: VolumeId;
  /** The id of this server run. An owner with the same id must have crashed, so the volume is taken over at once. */
  readonly run?: RunId | undefined;
  /** Rejects if the volume must not be taken. It is called first, and again when the previous owner has ended. */
  readonly admit?: ((options: CallOptions) => Promise<void>) | undefined;
  /** The maximum size of the volume, which matters if other applications use the same HDFS cluster. */
  readonly capacityBytes: number;
  readonly clock: Clock;
  /** The pool of read buffers. */
  readonly memory?: BlockMemory | undefined;
  readonly onOpening?: OnOpening | undefined;
  readonly onDamage?: (address: BlockAddress) => void;
  readonly onProblem?: (error: CopysetError) => void;
  readonly limits?: Partial<HdfsVolumeLimits>;
};

export type HdfsVolumeLimits = { readonly maxCalls: number; readonly leaseTtlMs: number };

const defaultLimits: HdfsVolumeLimits = { maxCalls: 1024, leaseTtlMs: 30_000 };
const maxIdentityBytes = 4096;

/**
 * Rejects with `volume.gone` (missing or unreachable), `volume.foreign`, `volume.locked`, `format.damaged` or
 * `format.unknown_version`.
 */
export async function openHdfsVolume(open: OpenHdfsVolume, options: CallOptions = {}): Promise<PackedVolume> {
  try {
    return await openVolume(open, options);
  } catch (error) {
    throw volumeError(error, placeText(open.place));
  }
}

async function openVolume(open: OpenHdfsVolume, options: CallOptions): Promise<PackedVolume> {
  const { place, clock, run, admit, capacityBytes, limits, ...others } = open;
  const { maxCalls, leaseTtlMs } = { ...defaultLimits, ...limits };
  const identity = await readHdfsIdentity(place, options);
  assertIdentity(identity, open, placeText(place));
  await admit?.(options);
  const owner = await Owner.take({ place, clock, leaseTtlMs, run, admit }, options);
  const release = async () => {
    await owner.release();
    place.client.close();
  };
  try {
    // Delete the unfinished uploads of previous owners.
    await place.client.delete(uploadsPath(place), { ...options, recursive: true });
    const where = `volume ${identity.volumeId} in the ${placeText(place)}`;
    const measureEngine = await freeSpaceMeter(place, options);
    const capacity = new Capacity({ where, limitBytes: capacityBytes, clock, measureEngine });
    const files = new HdfsPackFiles(place, owner.folder);
    const assertThere = (call: CallOptions) => assertVolume({ place, owner, where }, call);
    const assertOwner = () => owner.check();
    const deps = { files, identity, where, owner, capacity, assertThere, assertOwner, release, maxCalls, clock };
    return await openPackedVolume({ ...others, ...deps }, options);
  } catch (error) {
    await owner.release();
    throw error;
  }
}

/**
 * Returns a function that asks HDFS how much the volume can still store. This is the cluster's free space or the rest
 * of the directory's quota, whichever is less, divided by the HDFS replication factor. Quotas on parent directories are
 * not checked, because HDFS would have to count all files below them. They are noticed only when HDFS rejects a write.
 */
async function freeSpaceMeter(place: HdfsPlace, options: CallOptions): Promise<() => Promise<number>> {
  const usual = await place.client.stat(identityPath(place), options);
  const { replication = usual?.replication ?? 1, blockBytes = usual?.blockBytes ?? 0 } = place;
  return async () => {
    const [free = Infinity, { quotaLeftBytes = Infinity }] = await Promise.all([
      place.client.freeBytes(),
      place.client.summarize(place.root),
    ]);
    // HDFS needs space for a whole block whenever it starts a block. Subtracting one also leaves space for deletes.
    return Math.max(0, Math.floor(Math.min(free, quotaLeftBytes) / replication) - blockBytes);
  };
}

type OwnedPlace = { readonly place: HdfsPlace; readonly owner: Owner; readonly where: string };

/** Throws `volume.gone` or `volume.locked` if the whole volume is missing. */
async function assertVolume({ place, owner, where }: OwnedPlace, options: CallOptions): Promise<void> {
  const [identity, folder] = await Promise.all([
    place.client.stat(identityPath(place), options),
    place.client.stat(owner.folder, options),
  ]);
  if (identity !== undefined && folder !== undefined) return;
  if (identity !== undefined) await owner.check(options);
  throw new CopysetError('volume.gone', `${where}: its files are missing`);
}

/**
 * Reads the identity. Rejects with `volume.gone` if it is missing, or with `format.damaged` or
 * `format.unknown_version`.
 */
export async function readHdfsIdentity(place: HdfsPlace, options: CallOptions = {}): Promise<VolumeIdentity> {
  const where = placeText(place);
  try {
    const range = { from: 0, to: maxIdentityBytes };
    const pieces = await Array.fromAsync(place.client.read(identityPath(place), range, options));
    return decodeIdentity(concatBytes(...pieces), 'copyset-volume-hdfs', where);
  } catch (error) {
    if (!isCopysetError(error, 'not_found')) throw volumeError(error, where);
    throw new CopysetError('volume.gone', `${where} is not a volume: it has no identity.json`);
  }
}
