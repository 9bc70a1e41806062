/** The changes that pile up while a replica, a target or an edge is away. */
import type { Random } from '../../../src/base/random.ts';
import type { StoredObject } from '../checks/history.ts';
import { beginWrite, put, remove, removeInBatch, write } from './objects.ts';
import { changeTags, overwrite } from './overwrites.ts';
import type { Session } from './session.ts';

/** Deletes and changes objects that the follower already has, and adds more than it deletes. */
export async function changeOldObjects(session: Session, random: Random): Promise<void> {
  for (const action of [removeInBatch, remove, overwrite, changeTags]) await action(session, random);
  for (let count = 0; count < 5; count++) await put(session, random, 100);
}

/**
 * Writes small objects and a large one that commit close together. They thus share a batch of the log, which a follower
 * cannot apply at once. No other client deletes them.
 */
export async function writeBatch(session: Session, random: Random): Promise<StoredObject[]> {
  const objects: StoredObject[] = [];
  for (const bytes of [100, 100, 1_100_000, 100]) {
    const key = `${session.tenant.name}/backlog/${session.world.history.objects.length}`;
    const object = beginWrite(session, random, { key, bytes });
    if (await write(session, object)) objects.push(object);
  }
  return objects;
}
