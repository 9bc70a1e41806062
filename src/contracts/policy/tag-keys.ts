/** The condition keys for the tags of objects. Source: "Tagging and access control policies", Amazon S3 User Guide. */

const existing = 's3:ExistingObjectTag/';
const requested = 's3:RequestObjectTag/';
const requestedKeys = 's3:RequestObjectTagKeys';

export type TagKey = `${typeof existing | typeof requested}${string}` | typeof requestedKeys;

type Tags = Readonly<Record<string, string>>;

/** The tags that the object has, and those that the request gives it. */
export type TagValues = { readonly existingTags?: Tags | undefined; readonly requestTags?: Tags | undefined };

/** Returns the name with its prefix in the usual spelling, or undefined if it is no key for tags. */
export function tagKeyOf(name: string): TagKey | undefined {
  const lower = name.toLowerCase();
  if (lower === requestedKeys.toLowerCase()) return requestedKeys;
  const prefix = ([existing, requested] as const).find((each) => lower.startsWith(each.toLowerCase()));
  return prefix === undefined || name.length === prefix.length ? undefined : `${prefix}${name.slice(prefix.length)}`;
}

export function isTagKey(key: string): key is TagKey {
  return isExistingTagKey(key) || key.startsWith(requested) || key === requestedKeys;
}

export function isExistingTagKey(key: string): boolean {
  return key.startsWith(existing);
}

/**
 * As in IAM, a condition key also matches a tag whose name differs in case. An object may have both spellings. The
 * exact one then counts, so that a second tag cannot hide it.
 */
export function tagValue(key: TagKey, { existingTags = {}, requestTags = {} }: TagValues) {
  const tags = isExistingTagKey(key) ? existingTags : requestTags;
  const names = Object.keys(tags);
  if (key === requestedKeys) return names.length === 0 ? undefined : names;
  const wanted = key.slice(key.indexOf('/') + 1);
  const lower = wanted.toLowerCase();
  const name = names.includes(wanted) ? wanted : names.find((each) => each.toLowerCase() === lower);
  return name === undefined ? undefined : tags[name];
}

/** Whether conditions see the object's tags in this action. As in S3, they do not when it is written or deleted. */
export function seesExistingTags(action: string): boolean {
  return /^s3:(GetObject(Version)?(Attributes)?|(Get|Put|Delete)Object(Version)?(Acl|Tagging))$/.test(action);
}
