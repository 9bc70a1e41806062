/** Readers of the change log register a cursor, so that no change is trimmed before they have read it. */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import { allCursors, cursorCodec, cursorKey } from './records/cursor.ts';
import { scanRecords } from './stored.ts';

/** PostgreSQL deletes them in one statement, which delays other calls and must end within a few seconds. */
const revisionsPerTrim = 50_000;

/**
 * Resolves with the current revision, or with `from` if that is given. The log retains all later changes until the
 * cursor is removed or opened again.
 */
export async function openCursor(
  kv: Kv,
  reader: string,
  { from, ...options }: CallOptions & { readonly from?: Revision | undefined } = {},
): Promise<Revision> {
  const revision = from ?? (await kv.status(options)).revision;
  const put = [{ key: cursorKey(reader), value: cursorCodec.encode({ revision }) }];
  // The commit is essential because garbage collection needs its cursor to free space in a full catalog.
  const result = await kv.commit({ put, isEssential: true }, options);
  assert(result.committed, 'a commit without expectations succeeds');
  return from ?? result.revision;
}

export async function removeCursor(kv: Kv, reader: string, options: CallOptions = {}): Promise<void> {
  await kv.commit({ delete: [cursorKey(reader)] }, options);
}

/**
 * Trims the change log to the newest `keep` revisions. It keeps more if the oldest cursor or `keepAfter` is before
 * them.
 */
export async function trimChanges(
  kv: Kv,
  keep: number,
  {
    keepAfter = Number.POSITIVE_INFINITY,
    ...options
  }: CallOptions & { readonly keepAfter?: Revision | undefined } = {},
): Promise<void> {
  // The revision is read before the cursors, so that a cursor that is opened during the scan is not older than it.
  const { revision, trimmedTo } = await kv.status(options);
  let upTo = Math.min(revision - keep, keepAfter);
  for await (const { record } of scanRecords(kv, cursorCodec, allCursors, options))
    upTo = Math.min(upTo, record.revision);
  for (let step = trimmedTo + revisionsPerTrim; step < upTo; step += revisionsPerTrim) await kv.trim(step, options);
  if (upTo > 0) await kv.trim(upTo, options);
}
