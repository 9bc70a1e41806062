/**
 * An *unseen write* is a write that this site has forwarded and whose result has not come back through the link yet.
 * The bucket's record lists the keys of such writes, so that no node answers for them from the older copy.
 * site/unseen-writes.ts adds and removes the entries.
 */
import type { BucketRecord, UnseenWrite } from './records/bucket.ts';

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
  let ofSite = list.filter((write) => write.site === site);
  for (const key of keys) {
    ofSite = withEntry(ofSite, { id, site, key });
    if (ofSite.length > maxEntriesPerSite)
      ofSite = withEntry(ofSite, { id, site, key: longestCommonPrefix(ofSite), isPrefix: true });
  }
  return [...list.filter((write) => write.site !== site), ...ofSite];
}

function withEntry(list: readonly UnseenWrite[], added: UnseenWrite): UnseenWrite[] {
  const entry = { ...(list.find((write) => contains(write, added)) ?? added), id: added.id };
  return [...list.filter((write) => !contains(entry, write)), entry];
}

/** Returns the longest prefix that any two of the entries share. */
function longestCommonPrefix(list: readonly UnseenWrite[]): string {
  const keys = list.map(({ key }) => key).sort();
  const prefixes = keys.slice(1).map((key, at) => commonPrefix(key, keys[at] ?? ''));
  return prefixes.reduce((longest, prefix) => (prefix.length > longest.length ? prefix : longest), '');
}

function commonPrefix(left: string, right: string): string {
  let length = 0;
  while (length < left.length && left[length] === right[length]) length++;
  const prefix = left.slice(0, length);
  // Half of a surrogate pair cannot be stored as UTF-8.
  return prefix.isWellFormed() ? prefix : prefix.slice(0, -1);
}
