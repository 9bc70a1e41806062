/**
 * The hub knows where each part lies in its file, which the store does not know for the parts of an S3 client. So the
 * store can cut the parts of a safetensors file at its tensors while they arrive. See docs/design/models.md.
 */
import { Steps } from '../../base/async/steps.ts';
import { HeaderWatcher } from '../../contracts/checkpoints/safetensors/header-watcher.ts';
import { maxHeaderBytes } from '../../contracts/checkpoints/safetensors/safetensors.ts';
import { defaultObjectLimits } from '../../store/object/context.ts';
import type { PartPlace, UploadPath } from '../../store/object/store.ts';
import { type HubBucket, readBytes } from './hub-bucket.ts';

/** Returns undefined if a file of this size is not cut. */
export function watchHeader(fileBytes: number): HeaderWatcher | undefined {
  return HeaderWatcher.start(defaultObjectLimits.largeTensorBytes, fileBytes);
}

/**
 * Returns the place of the part that begins at `offset`. For any part but the first, this reads the header from the
 * first one, which must be stored.
 */
export async function findPlace(
  { store, options }: HubBucket,
  { bucket, key, id }: UploadPath,
  { offset, fileBytes }: Omit<PartPlace, 'sections'>,
): Promise<PartPlace> {
  const header = watchHeader(fileBytes);
  if (offset === 0 || header === undefined) return { offset, fileBytes };
  const range = { kind: 'from', first: 0, last: maxHeaderBytes - 1 } as const;
  const first = await store.get(bucket, key, { ...options, part: { id, number: 1 }, range });
  const beginning = await readBytes(first.buffers, maxHeaderBytes, key);
  // This step makes the sender's team pay for the parsing.
  const steps = new Steps();
  if (steps.isPauseDue()) await steps.pause(options);
  return { offset, fileBytes, sections: header.watch(beginning) };
}
