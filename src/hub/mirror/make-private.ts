/**
 * Moves a mirrored repository below `private/`, because the upstream has made it private or gated.
 *
 * 1. The private document is written. From then on, the Hub API no longer looks at the public one.
 * 2. All other objects are moved, which closes them to S3 clients.
 * 3. The public document is deleted. As long as it exists, the next question to the upstream continues the move.
 */
import { type RepositoryName, repositoryKey, repositoryPrefix } from '../../hub-format/layout.ts';
import { type HubBucket, orMissing } from '../hub-bucket.ts';
import { objectsBelow } from '../listings.ts';
import { isMirror } from './contract.ts';

type Reason = { readonly isGated: boolean; readonly isPrivate?: boolean };

/** Does nothing unless the bucket has a public mirror of this name. */
export async function makePrivate(bucket: HubBucket, { type, id }: RepositoryName, reason: Reason): Promise<void> {
  const { store, name, options } = bucket;
  const [from, to] = [
    { type, id, isPrivate: false },
    { type, id, isPrivate: true },
  ];
  const stored = await bucket.readRepository(from);
  if (stored === undefined || !isMirror(stored)) return;
  await bucket.writeRepository(to, { ...stored.document, isGated: reason.isGated && reason.isPrivate !== true });
  const prefix = repositoryPrefix(from);
  for await (const { key } of objectsBelow(bucket, prefix)) {
    if (key === repositoryKey(from)) continue;
    const target = { bucket: name, key: repositoryPrefix(to) + key.slice(prefix.length) };
    // Another node may be moving the same object.
    await orMissing(store.copy({ bucket: name, key }, target, options));
    await store.delete(name, key, options);
  }
  await store.delete(name, repositoryKey(from), options);
}
