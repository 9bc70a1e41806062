/** Finds and copies the files that a mirror has stored. */
import { filtering } from '../../../base/async/computation.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type HubFile, hashOf } from '../../../contracts/hub/documents.ts';
import { hashMetadata, type RepositoryPlace, revisionPrefix } from '../../../contracts/hub/layout.ts';
import type { CopyOptions, ObjectInfo } from '../../../store/object/store.ts';
import { type HubBucket, orMissing } from '../hub-bucket.ts';
import { objectsBelow } from '../listings.ts';
import { holdsFile } from '../routes/download.ts';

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

/** Resolves with false if `source` is missing, and rejects with `conflict` if it is not this file. */
export async function copyFile(
  { store, name, options }: HubBucket,
  file: HubFile,
  { source, key }: { readonly source: string; readonly key: string },
  more?: CopyOptions,
): Promise<boolean> {
  const condition = (info: ObjectInfo): void => {
    if (!holdsFile(info, file)) throw new CopysetError('conflict', `${info.key} has changed during a copy`);
  };
  const copying = store.copy({ bucket: name, key: source, condition }, { bucket: name, key }, { ...options, ...more });
  return (await orMissing(copying)) !== undefined;
}
