/** Finds out whether some file system has too little space for a conversion. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { MiB } from '../../../base/units.ts';
import { diskOf } from '../../../contracts/admin/shared-disks.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { classFor } from '../../catalog/bucket-classes.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { readFirstMoves } from '../../catalog/records/move.ts';
import { versionCodec, versionsIn } from '../../catalog/records/version.ts';
import { scanRecords } from '../../catalog/stored.ts';
import { withRetriedReads } from '../../kv/retried-reads.ts';
import { type ClassLayout, printClass } from '../../layout/layout.ts';
import { slotsNeeded } from '../../replica/core/spare.ts';
import { clientReserveOf } from '../../replica/nearly-full.ts';
import { tryVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import { slotsByVolume } from '../status/class-space.ts';

/** The versions that belong in the bucket's cold placement, or those that do not, go to the class. */
type Conversion = { readonly bucket: BucketRecord; readonly isCold: boolean; readonly classId: number };

/** The remaining work of a conversion: the bytes in each of the old classes, and the largest object. */
type Backlog = Conversion & { readonly bytesByClass: ReadonlyMap<number, number>; readonly largestBytes: number };

type FileSystem = {
  readonly volume: VolumeId;
  readonly liveBytes: number;
  /** The free space without the clients' reserve. */
  readonly spareBytes: number;
  readonly freeBytes: number;
  /** The bytes that the file system gets of each byte in a class. */
  readonly shareOf: (classId: number) => number;
};

/** This id stands for a class that does not exist yet. */
const newClassId = -1;

/** Says why the bucket would not fit into the class of `preview`, if it would not. */
export async function whyOverfilled(
  storage: Storage,
  { bucket, isCold }: Omit<Conversion, 'classId'>,
  preview: ClassLayout,
  call: CallOptions,
): Promise<string | undefined> {
  const lack = await findLack(
    storage,
    { bucket, isCold, preview, availableBytesOf: ({ spareBytes }) => spareBytes },
    call,
  );
  if (lack === undefined) return undefined;
  const { fileSystem, ownBytes, otherBytes } = lack;
  const ofOthers = otherBytes === 0 ? '' : ` Other conversions need ${printMebibytes(otherBytes)} of that.`;
  return (
    `Bucket ${bucket.name} would not fit: it needs ${printMebibytes(ownBytes)} more on the disk of volume ` +
    `${fileSystem.volume}, which can spare ${printMebibytes(fileSystem.spareBytes)}.${ofOthers} ` +
    'The conversion would wait until you add volumes or delete objects.'
  );
}

/** Whether every disk that gets more data by the conversion would still have more free space than blocks. */
export async function staysHalfEmpty(
  storage: Storage,
  bucket: BucketRecord,
  preview: ClassLayout,
  call: CallOptions,
): Promise<boolean> {
  const availableBytesOf = ({ spareBytes, freeBytes, liveBytes }: FileSystem) =>
    Math.min(spareBytes, (freeBytes - liveBytes) / 2);
  return (await findLack(storage, { bucket, isCold: false, preview, availableBytesOf }, call)) === undefined;
}

type SpaceQuestion = Omit<Conversion, 'classId'> & {
  readonly preview: ClassLayout;
  /** The bytes that conversions may add to a file system. */
  readonly availableBytesOf: (fileSystem: FileSystem) => number;
};

/** The conversions that are running count too. The result is an estimate, because equal blocks are stored only once. */
async function findLack(storage: Storage, question: SpaceQuestion, call: CallOptions) {
  const { bucket, isCold, preview, availableBytesOf } = question;
  const known = await storage.layouts.refreshAll(call);
  const classId = known.find((layout) => printClass(layout) === printClass(preview))?.classId ?? newClassId;
  const layouts = new Map(known.map((layout) => [layout.classId, layout])).set(newClassId, preview);
  const others = (await runningConversions(storage, call)).filter(
    (other) => other.bucket.id !== bucket.id || other.isCold !== isCold,
  );
  const fileSystems = await measureFileSystems(storage, layouts, call);
  const liveBytes = fileSystems.reduce((sum, each) => sum + each.liveBytes, 0);
  const fitsAnything = (each: FileSystem) =>
    liveBytes * others.reduce((sum, other) => sum + each.shareOf(other.classId), each.shareOf(classId)) <=
    availableBytesOf(each);
  const doubtful = fileSystems.filter((each) => !fitsAnything(each));
  if (doubtful.length === 0) return undefined;
  const own = await countBacklog(storage, { bucket, isCold, classId }, call);
  const backlogs = await Array.fromAsync(others, (other) => countBacklog(storage, other, call));
  for (const fileSystem of doubtful) {
    const ownBytes = peakBytes(own, fileSystem);
    const otherBytes = backlogs.reduce((sum, backlog) => sum + peakBytes(backlog, fileSystem), 0);
    if (ownBytes > 0 && ownBytes + otherBytes > availableBytesOf(fileSystem))
      return { fileSystem, ownBytes, otherBytes };
  }
  return undefined;
}

/** Old blocks are collected at once while space is short, but an object needs both forms until it has changed over. */
function peakBytes({ classId, bytesByClass, largestBytes }: Backlog, { shareOf }: FileSystem): number {
  let [growth, overlap] = [0, 0];
  for (const [oldClass, bytes] of bytesByClass) {
    growth += bytes * Math.max(0, shareOf(classId) - shareOf(oldClass));
    overlap = Math.max(overlap, largestBytes * Math.min(shareOf(classId), shareOf(oldClass)));
  }
  return growth + overlap;
}

async function runningConversions({ context: { kv } }: Storage, call: CallOptions): Promise<Conversion[]> {
  const moving = new Set((await readFirstMoves(kv, call)).map(({ record }) => record.bucketId));
  const buckets = moving.size === 0 ? [] : await listBuckets(kv, call);
  return buckets
    .filter(({ id }) => moving.has(id))
    .flatMap((bucket) =>
      (bucket.cold === undefined ? [false] : [false, true]).map((isCold) => ({
        bucket,
        isCold,
        classId: classFor(bucket, { isCold }),
      })),
    );
}

async function countBacklog({ context }: Storage, conversion: Conversion, call: CallOptions): Promise<Backlog> {
  const bytesByClass = new Map<number, number>();
  let largestBytes = 0;
  const kv = withRetriedReads(context.kv, context.clock);
  const decoder = versionCodec.only('isDeleteMarker', 'classId', 'isCold', 'bytes');
  const { bucket, isCold } = conversion;
  const takesAll = !isCold && bucket.cold === undefined;
  for await (const { record } of scanRecords(kv, decoder, versionsIn(bucket.id), call)) {
    if (record.isDeleteMarker || record.classId === conversion.classId) continue;
    if (!takesAll && (record.isCold === true) !== isCold) continue;
    bytesByClass.set(record.classId, (bytesByClass.get(record.classId) ?? 0) + record.bytes);
    largestBytes = Math.max(largestBytes, record.bytes);
  }
  return { ...conversion, bytesByClass, largestBytes };
}

/** Leaves out the volumes that do not answer. */
async function measureFileSystems(
  { registry, repair }: Storage,
  layouts: ReadonlyMap<number, ClassLayout>,
  call: CallOptions,
): Promise<FileSystem[]> {
  const slots = new Map([...layouts].map(([classId, layout]) => [classId, slotsByVolume(layout)]));
  const answers = await Promise.all(
    registry.answering().map(async (volume) => {
      const usage = await tryVolume(repair.clock, volume.id, call, (limit) => volume.usage(limit));
      return usage === undefined ? [] : [{ ...usage, id: volume.id, node: registry.get(volume.id)?.node }];
    }),
  );
  return [...Map.groupBy(answers.flat(), diskOf).values()].map((sharing) => ({
    volume: sharing[0]?.id as VolumeId,
    liveBytes: sharing.reduce((sum, { liveBytes }) => sum + liveBytes, 0),
    spareBytes: Math.max(0, Math.min(...sharing.map((usage) => usage.freeBytes - clientReserveOf(usage)))),
    freeBytes: Math.min(...sharing.map(({ freeBytes }) => freeBytes)),
    shareOf: (classId) => {
      const held = sharing.reduce((sum, { id }) => sum + (slots.get(classId)?.get(id) ?? 0), 0);
      return held / partitionCount / slotsNeeded(layouts.get(classId)?.classId ?? classId);
    },
  }));
}

function printMebibytes(bytes: number): string {
  return `${Math.ceil(bytes / MiB).toLocaleString('en-US')} MiB`;
}
