/** Rules for reading and replaying the change log, shared by all drivers. */
import { CopysetError } from '../../base/errors.ts';
import type { Change, KvStatus, Revision } from './kv.ts';

export function checkNotTrimmed(after: Revision, { trimmedTo }: Pick<KvStatus, 'trimmedTo'>): void {
  if (after >= trimmedTo) return;
  throw new CopysetError(
    'kv.compacted',
    `changes after revision ${after} were trimmed: the log starts after revision ${trimmedTo}`,
  );
}

/** Returns the changes above `newest`. Rejects a gap, because it means that acknowledged commits are missing. */
export function checkReplay(changes: readonly Change[], newest: Revision): readonly Change[] {
  const fresh = changes.filter(({ revision }) => revision > newest);
  const gap = fresh.findIndex(({ revision }, index) => revision !== newest + index + 1);
  if (gap < 0) return fresh;
  throw new CopysetError('request.invalid', `revision ${fresh[gap]?.revision} does not follow ${newest + gap}`);
}
