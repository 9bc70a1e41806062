/**
 * An *unseen write* is a write that this site has forwarded and whose result has not come back through the link yet.
 * The bucket's record lists the keys of such writes, so that no node answers for them from the older copy.
 * features/sites/link/unseen-writes.ts adds and removes the entries.
 */
import type { BucketRecord, UnseenWrite } from '../../../store/catalog/records/bucket.ts';

/** One key, or all keys that begin with a text. */
export type Keys = { readonly key: string; readonly isPrefix?: boolean | undefined };

/** Every request reads the bucket's record, so the list must stay short. */
const maxEntriesPerSite = 32;

/** Returns an unseen write that may have changed one of the keys. */
export function findUnseenWrite({ unseenWrites }: BucketRecord, keys: Keys): UnseenWrite | undefined {
  return unseenWrites?.find((write) => contains(write, keys) || contains(keys, write));
}

function contains(outer: Keys, inner: Keys): boolean {
  return outer.isPrefix === true ? inner.key.startsWith(outer.key) : inner.isPrefix !== true && inner.key === outer.key;
}

/**
 * Returns the list with these keys, which `site` has changed. Every entry that covers one of them gets the new `id`.
 * If the list gets too long, the entries with the longest common prefix are replaced with that prefix.
 */
export function withUnseenWrites(
  list: readonly UnseenWrite[],
  { id, site, keys }: Pick<UnseenWrite, 'id' | 'site'> & { readonly keys: Iterable<string> },
): UnseenWrite[] {
  const added = Array.from(keys, (key): UnseenWrite => ({ id, site, key }));
  // Clients choose the keys, and there can be many, so each entry is compared only with its neighbor. The sort is
  // stable, which keeps a prefix before a new key of the same text.
  const sorted = [...list.filter((write) => write.site === site), ...added].sort(
    (left, right) => Number(left.key > right.key) - Number(left.key < right.key),
  );
  const distinct: UnseenWrite[] = [];
  for (const write of sorted) {
    const last = distinct.at(-1);
    if (last !== undefined && contains(last, write)) distinct[distinct.length - 1] = { ...last, id };
    else distinct.push(write);
  }
  return [...list.filter((write) => write.site !== site), ...shortened(distinct, id)];
}

/** Merges the neighbors that share the longest prefixes, so that few enough entries are left. */
function shortened(sorted: readonly UnseenWrite[], id: string): readonly UnseenWrite[] {
  if (sorted.length <= maxEntriesPerSite) return sorted;
  const shared = sorted.map(({ key }, at) => commonPrefix(key, sorted[at - 1]?.key ?? '').length);
  const minShared = shared.toSorted((left, right) => left - right)[maxEntriesPerSite] ?? 0;
  const merged: UnseenWrite[] = [];
  for (const [at, write] of sorted.entries()) {
    const length = shared[at] ?? 0;
    const last = length >= minShared ? merged.pop() : undefined;
    merged.push(last === undefined ? write : { ...last, id, key: last.key.slice(0, length), isPrefix: true });
  }
  return merged;
}

function commonPrefix(left: string, right: string): string {
  let length = 0;
  while (length < left.length && left.charCodeAt(length) === right.charCodeAt(length)) length++;
  const prefix = left.slice(0, length);
  // Half of a surrogate pair cannot be stored as UTF-8.
  return prefix.isWellFormed() ? prefix : prefix.slice(0, -1);
}
