/**
 * A client that has received the beginning of a wrong file may keep it, and ask for the rest days later. It would then
 * have a wrong file without noticing. So a mismatch leaves a note, and while that exists, a request for the rest of the
 * file gets all of it. HTTP allows that, and huggingface_hub then discards what it has.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import { type HubFile, hashOf } from '../../../contracts/hub/documents.ts';
import { incomingPrefix, type RepositoryPlace } from '../../../contracts/hub/layout.ts';
import { bodyOf, type HubBucket, orMissing } from '../hub-bucket.ts';

type File = { readonly place: RepositoryPlace; readonly file: HubFile };

/** Like everything in this folder, the note is removed after three days. */
function noteKey({ place, file }: File): string {
  return `${incomingPrefix(place)}mismatches/${hashOf(file)}`;
}

export async function noteMismatch({ store, name, options }: HubBucket, file: File): Promise<void> {
  await store.put(name, noteKey(file), { body: bodyOf(emptyBytes), headers: { metadata: {} } }, options);
}

export async function hadMismatch({ store, name, options }: HubBucket, file: File): Promise<boolean> {
  return (await orMissing(store.head(name, noteKey(file), options))) !== undefined;
}
