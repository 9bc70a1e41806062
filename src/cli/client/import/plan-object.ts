/** Compares the versions of one object at the source and in the target. */
import type { Origin, SourceVersion } from '../../../clients/transfer/source.ts';

/** A version in the target. `origin` is empty if the version was written by another client rather than by an import. */
export type TargetVersion = SourceVersion & { readonly origin: Origin };

export type ObjectPlan = {
  /** The source versions that still have to be copied, oldest first. */
  readonly missing: readonly SourceVersion[];
  readonly same: readonly { readonly source: SourceVersion; readonly target: TargetVersion }[];
  /** Imported versions that the source no longer has. */
  readonly gone: readonly TargetVersion[];
  /**
   * The delete markers in the target that hide the source's current version. Either a client added them to the target,
   * or they were imported and the source has since removed them.
   */
  readonly hiding: readonly TargetVersion[];
  /** Set if a client wrote or deleted the object in the target, so that copying `missing` would undo the change. */
  readonly conflict?: 'written' | 'deleted';
};

/**
 * Decides what a repeated import does with one object. Versions can only be added in order, so the import copies every
 * version that is newer than the newest one that the target already has.
 */
export function planObject(
  source: readonly SourceVersion[],
  held: readonly TargetVersion[],
  originOf: (version: SourceVersion) => Origin,
): ObjectPlan {
  const target = held.map((version, at) => withoutRepeatedOrigin(version, held.slice(0, at)));
  const same: { source: SourceVersion; target: TargetVersion }[] = [];
  let at = -1;
  let copied = 0;
  for (const [index, version] of source.entries()) {
    const found = target.findIndex(
      (each, position) => position > at && isCopy(each, version, { isNext: position === at + 1, originOf }),
    );
    if (found < 0) continue;
    same.push({ source: version, target: target[found] as TargetVersion });
    at = found;
    copied = index + 1;
  }
  const matched = new Set(same.map((pair) => pair.target));
  const newest = target.at(-1);
  const missing = withoutRepeatedMarker(source.slice(copied), newest);
  const above = target.slice(at + 1).filter(({ origin }) => origin === '');
  const isHidden =
    missing.length === 0 && source.at(-1)?.isDeleteMarker === false && above.every((each) => each.isDeleteMarker);
  const base = {
    same,
    missing,
    hiding: isHidden ? above : [],
    gone: target.filter((each) => each.origin !== '' && !matched.has(each)),
  };
  if (missing.length === 0 || newest === undefined || matched.has(newest) || newest.origin !== '') return base;
  if (!newest.isDeleteMarker) return { ...base, conflict: 'written' };
  const isLater = (missing.at(-1)?.modifiedAtMs ?? 0) > newest.modifiedAtMs;
  return isLater ? base : { ...base, conflict: 'deleted' };
}

/**
 * Leaves out the missing versions that an earlier import has copied, because they were deleted in the target since.
 * `isDeleted` says that the source's current version is among them.
 */
export function withoutDeleted(
  plan: ObjectPlan,
  held: readonly TargetVersion[],
  wasCopied: (version: SourceVersion) => boolean,
): { readonly plan: ObjectPlan; readonly isDeleted: boolean } {
  const last = plan.missing.findLastIndex((version) => !version.isDeleteMarker && wasCopied(version));
  if (last < 0 || plan.conflict !== undefined) return { plan, isDeleted: false };
  const rest = plan.missing.slice(last + 1);
  const hidesNothing = rest.every(({ isDeleteMarker }) => isDeleteMarker) && held.at(-1)?.isDeleteMarker !== false;
  return { plan: { ...plan, missing: hidesNothing ? [] : rest }, isDeleted: rest.length === 0 };
}

/**
 * Leaves out the earlier copy of a last file that an import has written again. If the source's
 * delete marker lies between the two, a client has restored the file, and both copies count.
 */
export function withoutRewritten(
  source: readonly SourceVersion[],
  held: readonly TargetVersion[],
  originOf: (version: SourceVersion) => Origin,
): readonly TargetVersion[] {
  const deleted = new Set(source.filter((_, at) => source[at + 1]?.isDeleteMarker).map(originOf));
  return held.filter(({ origin }, at) => {
    const next = held[at + 1]?.isDeleteMarker && !deleted.has(origin) ? held[at + 2] : held[at + 1];
    return origin === '' || origin !== next?.origin;
  });
}

/**
 * Clears the origin of a version if an older version has the same origin. This happens when a client restores an old
 * version, because the client copies the metadata too.
 */
function withoutRepeatedOrigin(version: TargetVersion, older: readonly TargetVersion[]): TargetVersion {
  return older.some(({ origin }) => origin === version.origin) ? { ...version, origin: '' } : version;
}

/**
 * Whether a version in the target is a copy of a source version. Delete markers have no metadata, so two markers match
 * if they directly follow matching versions.
 */
function isCopy(
  target: TargetVersion,
  source: SourceVersion,
  { isNext, originOf }: { readonly isNext: boolean; readonly originOf: (version: SourceVersion) => Origin },
): boolean {
  if (source.isDeleteMarker || target.isDeleteMarker) {
    return source.isDeleteMarker && target.isDeleteMarker && isNext;
  }
  if (source.bytes !== target.bytes) return false;
  return target.origin === '' ? source.etag === target.etag : target.origin === originOf(source);
}

/**
 * Skips a leading delete marker if the target already ends with one. The two markers cannot be matched if the source
 * has removed the versions that preceded its marker.
 */
function withoutRepeatedMarker(
  missing: readonly SourceVersion[],
  newest: TargetVersion | undefined,
): readonly SourceVersion[] {
  return missing[0]?.isDeleteMarker && newest?.isDeleteMarker ? missing.slice(1) : missing;
}
