/**
 * A running fetch keeps the unverified bytes of a file in the parts of an open upload, where every node can read them.
 * A part ends where a block ends, so that a safetensors file gets the same blocks as if it had arrived in one piece.
 */
import { alignUp } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { blockEnd, type Sections } from '../../../contracts/checkpoints/safetensors/boundaries.ts';
import { type HubFile, hashOf } from '../../../contracts/hub/documents.ts';
import { hashMetadata, revisionPrefix } from '../../../contracts/hub/layout.ts';
import type { GetOptions, ObjectReader, UploadInfo } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import type { HubBucket } from '../hub-bucket.ts';
import type { MirroredFile, Progress } from './contract.ts';

export const minPartBytes = 8 * MiB;
const maxParts = 10_000;
/** A part is collected in memory. The Hub itself accepts no file above 500 GB. */
const maxFileBytes = maxParts * 64 * MiB;

export function keyOf({ place, commit, file }: MirroredFile): string {
  return revisionPrefix(place, commit) + file.path;
}

/** All parts but the last have at least this size. Those of a safetensors file have up to `minPartBytes` more. */
export function partBytesOf({ size, path }: HubFile): number {
  if (size > maxFileBytes) throw hubError('TooLarge', `${path} is larger than the ${maxFileBytes} bytes of a mirror`);
  return alignUp(Math.max(minPartBytes, Math.ceil(size / maxParts)), minPartBytes);
}

/** Returns where the part that begins at `start` ends. `sections` is empty unless the file is cut at its tensors. */
export function partEnd(file: HubFile, sections: Sections, start: number): number {
  return Math.min(file.size, blockEnd(sections, minPartBytes, start + partBytesOf(file) - 1));
}

/** Resolves with undefined if the part does not exist yet, or if its upload has ended. */
export async function openPart(
  { store, name, options }: HubBucket,
  target: MirroredFile,
  more: Pick<GetOptions, 'part' | 'range'>,
): Promise<ObjectReader | undefined> {
  try {
    return await store.get(name, keyOf(target), { ...options, ...more });
  } catch (error) {
    if (isCopysetError(error, 'not_found') && error.details.what !== 'bucket') return undefined;
    throw error;
  }
}

/** Returns the open uploads for the file's key. */
export async function findUploads({ store, name, options }: HubBucket, target: MirroredFile): Promise<UploadInfo[]> {
  const prefix = keyOf(target);
  const { uploads } = await store.listUploads(name, { prefix, delimiter: '', after: undefined, limit: 10 }, options);
  return uploads.filter(({ key }) => key === prefix);
}

/** Finds out how far a fetch has come. The parts that `known` covers are not looked at again. Main thread only. */
export async function findProgress(bucket: HubBucket, target: MirroredFile, known?: Progress) {
  const { file } = target;
  const partBytes = partBytesOf(file);
  for (const { id, isInternal } of await findUploads(bucket, target)) {
    // An S3 client can begin an upload with any metadata, and readers must not get its parts.
    if (isInternal !== true) continue;
    const earlier = known?.id === id && known.bytes >= partBytes ? known : { starts: [], bytes: 0 };
    const starts = [...earlier.starts];
    let { bytes } = earlier;
    // A fetch may store the beginning of its first part early, and then no further part follows.
    while (bytes < file.size && (bytes === 0 || bytes >= partBytes)) {
      const { info } = (await openPart(bucket, target, { part: { id, number: starts.length + 1 } })) ?? {};
      const isOwn = info?.headers.metadata[hashMetadata] === hashOf(file);
      if (!info || !isOwn || info.bytes === 0 || info.bytes > file.size - bytes) break;
      starts.push(bytes);
      bytes += info.bytes;
    }
    if (bytes > 0) return { id, starts, bytes } satisfies Progress;
  }
  return undefined;
}

/** The error for a reader whose unverified bytes may differ from those of the file. */
export function fetchReplaced({ file }: MirroredFile): CopysetError {
  return new CopysetError('closed', `The fetch of ${file.path} has failed, and has started again`);
}
