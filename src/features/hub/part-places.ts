/**
 * The hub knows where each part lies in its file, which the store does not know for the parts of an S3 client. So the
 * store can cut the parts of a safetensors file at its tensors while they arrive. See docs/decisions/tensors.md.
 */
import type { Hold } from '../../api/s3/transfer-memory.ts';
import { Steps } from '../../base/async/steps.ts';
import { isCopysetError } from '../../base/errors.ts';
import { defaultObjectLimits } from '../../store/object/context.ts';
import type { PartPlace, UploadPath } from '../../store/object/store.ts';
import { HeaderWatcher } from '../../store/object/tensors/header-watcher.ts';
import { maxHeaderBytes } from '../../store/object/tensors/safetensors.ts';
import { type HubBucket, readBytes } from './hub-bucket.ts';

/** A header is in memory as the pieces that were read, as one buffer, and in the watcher. */
const copiesOfHeader = 3;
export const placeMemoryBytes = copiesOfHeader * maxHeaderBytes;

/** Returns undefined if a file of this size is not cut. */
export function watchHeader(fileBytes: number): HeaderWatcher | undefined {
  return HeaderWatcher.start(defaultObjectLimits.largeTensorBytes, fileBytes);
}

/**
 * Returns the place of the part that begins at `offset`. For any part but the first, this reads the header from the
 * first one. If that is not stored yet, the part is cut like other data. A caller whose client can repeat this at will
 * passes `memory`, which must have room for `placeMemoryBytes`.
 */
export async function findPlace(
  { store, options }: HubBucket,
  { bucket, key, id }: UploadPath,
  { offset, fileBytes }: Omit<PartPlace, 'sections'>,
  memory?: Pick<Hold, 'cover'>,
): Promise<PartPlace> {
  const header = offset === 0 ? undefined : watchHeader(fileBytes);
  const steps = new Steps();
  let sections: PartPlace['sections'];
  // The first read has a few bytes. Only a safetensors file needs a second one, for the rest of its header.
  for (let first = 0; header?.wantedBytes !== undefined; ) {
    const bytes = header.wantedBytes;
    await memory?.cover(copiesOfHeader * (first + bytes));
    const range = { kind: 'from', first, last: first + bytes - 1 } as const;
    const part = await store
      .get(bucket, key, { ...options, part: { id, number: 1 }, range })
      .catch((error: unknown) => (isCopysetError(error, 'not_found') ? undefined : Promise.reject(error)));
    if (part === undefined) break;
    const piece = await readBytes(part.buffers, bytes, key);
    // This step makes the sender's team pay for the parsing.
    if (steps.isPauseDue()) await steps.pause(options);
    sections = header.watch(piece);
    if (piece.byteLength < bytes) break;
    first += bytes;
  }
  return { offset, fileBytes, sections };
}
