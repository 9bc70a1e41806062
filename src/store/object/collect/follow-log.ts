/**
 * A database that was rolled back may keep its incarnation, and gives the lost revisions to other changes. A reader of
 * the change log that remembers only a revision would skip those. So the collector remembers its last change, and reads
 * it again with each page. That reveals a rollback even after the revisions have caught up.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { compareBytes, equalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Change, Kv, Revision } from '../../kv/kv.ts';

const pageSize = 500;

/**
 * Returns the next page of changes after `known`. It is empty only if there are none up to the revision `end`. Rejects
 * with `kv.compacted` if the log no longer has `known`.
 */
export async function changesAfter(
  kv: Kv,
  known: Change,
  end: Revision,
  call: CallOptions,
): Promise<readonly Change[]> {
  const page = await readFrom(kv, known, pageSize, call);
  if (page.length > 0 || known.revision >= end) return page;
  // A large change can fill a page by itself.
  const nextPage = await kv.changes(known.revision, pageSize, call);
  await confirmChange(kv, known, call);
  return nextPage;
}

/** Rejects with `kv.compacted` if the log no longer has this change. */
export async function confirmChange(kv: Kv, known: Change, call: CallOptions): Promise<void> {
  await readFrom(kv, known, 1, call);
}

/** Reads a page that must begin with `known`, and returns the rest of it. */
async function readFrom(kv: Kv, known: Change, limit: number, call: CallOptions): Promise<Change[]> {
  const [first, ...later] = await kv.changes(known.revision - 1, limit, call);
  if (first === undefined || !isSameChange(first, known)) throw lostChanges();
  return later;
}

export function lostChanges(): CopysetError {
  return new CopysetError('kv.compacted', 'the catalog may have lost changes that garbage collection has already read');
}

/** A driver may return the puts and deletes of a change in any order. */
function isSameChange(left: Change, right: Change): boolean {
  const sortedPuts = ({ puts }: Change) =>
    puts.toSorted((one, other) => compareBytes(one.key, other.key)).flatMap(({ key, value }) => [key, value]);
  return (
    left.revision === right.revision &&
    isSameList(sortedPuts(left), sortedPuts(right)) &&
    isSameList(left.deletes.toSorted(compareBytes), right.deletes.toSorted(compareBytes))
  );
}

function isSameList(left: readonly Uint8Array[], right: readonly Uint8Array[]): boolean {
  return left.length === right.length && left.every((bytes, at) => equalBytes(bytes, right[at] as Uint8Array));
}
