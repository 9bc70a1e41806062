/** Finds the files that a mirror has stored. */
import { filtering } from '../../../base/async/computation.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { type HubFile, hashOf } from '../../../contracts/hub/documents.ts';
import { hashMetadata, type RepositoryPlace, revisionPrefix } from '../../../contracts/hub/layout.ts';
import type { HubBucket } from '../hub-bucket.ts';
import { objectsBelow } from '../listings.ts';

/** Returns the files of a commit that have no object with their hash below its prefix. */
export async function missingFiles(
  bucket: HubBucket,
  place: RepositoryPlace,
  { id, files }: { readonly id: string; readonly files: readonly HubFile[] },
): Promise<HubFile[]> {
  const prefix = revisionPrefix(place, id);
  const stored = new Map<string, string>();
  for await (const { key, bytes, metadata } of objectsBelow(bucket, prefix))
    stored.set(key.slice(prefix.length), `${bytes} ${metadata[hashMetadata]}`);
  return await computeInSteps(filtering(files, (file) => stored.get(file.path) !== `${file.size} ${hashOf(file)}`));
}
