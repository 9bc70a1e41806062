/**
 * Moves a mirrored repository below `private/`, because the upstream has made it private or gated.
 *
 * 1. The private document is written with `isMoving`. From then on, the Hub API no longer looks at the public one.
 * 2. All other objects are moved, which closes them to S3 clients.
 * 3. `isMoving` is removed, and the public document is deleted. Until then, the next question to the upstream continues
 *    the move.
 *
 * Without `isMoving`, the public objects are only deleted. A key that may write only public repositories could
 * otherwise forge a mirror there, and have its files copied into the private one.
 */
import { type RepositoryName, repositoryKey, repositoryPrefix } from '../../../contracts/hub/layout.ts';
import { type HubBucket, orMissing } from '../hub-bucket.ts';
import { objectsBelow } from '../listings.ts';
import type { MirrorContext } from './context.ts';
import { isMirror } from './contract.ts';

type Reason = { readonly isGated: boolean; readonly isPrivate?: boolean };

/** Does nothing unless the bucket has a public mirror of this name. */
export async function makePrivate(
  { audit }: MirrorContext,
  bucket: HubBucket,
  { type, id }: RepositoryName,
  reason: Reason,
): Promise<void> {
  const { store, name, options } = bucket;
  const [from, to] = [
    { type, id, isPrivate: false },
    { type, id, isPrivate: true },
  ];
  const stored = await bucket.readRepository(from);
  if (stored === undefined || !isMirror(stored)) return;
  const isGated = reason.isGated && reason.isPrivate !== true;
  if (await bucket.writeRepository(to, { ...stored.document, isGated, isMoving: true })) {
    // This is a note, because a log that is not read must not keep the repository public.
    const places = { resource: `/${name}/${repositoryKey(to)}`, copy_source: `/${name}/${repositoryKey(from)}` };
    audit.note(
      { who: 'mirror', action: 'hub:makePrivate', ...places, result: 'started', source: 'upstream' },
      'mirror',
    );
  }
  const isMoving = (await bucket.readRepository(to))?.document.isMoving === true;
  const prefix = repositoryPrefix(from);
  for await (const { key } of objectsBelow(bucket, prefix)) {
    if (key === repositoryKey(from)) continue;
    const target = { bucket: name, key: repositoryPrefix(to) + key.slice(prefix.length) };
    // Another node may be moving the same object.
    if (isMoving) await orMissing(store.copy({ bucket: name, key }, target, options));
    await store.delete(name, key, options);
  }
  const moved = await bucket.readRepository(to);
  if (moved?.document.isMoving && !(await bucket.writeRepository(moved, { ...moved.document, isMoving: undefined })))
    return;
  await store.delete(name, repositoryKey(from), options);
}
