/** The path of a pin, which means the same objects at an edge and at its site. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { versionCodec, versionsIn } from '../../../store/catalog/records/version.ts';
import { type KeyRange, scanRecords } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';

export type PinPath = { readonly bucket: string; readonly prefix: string };

/** As in `copyset ls`, the path is first treated as a directory. Rejects with `not_found` if it has no objects. */
export async function resolvePath(kv: Kv, given: PinPath, options: CallOptions): Promise<PinPath> {
  const { id } = (await findBucket(kv, given.bucket, options)).record;
  for (const { bucket, prefix } of [asDirectory(given), given]) {
    for await (const _ of currentVersions(kv, versionsIn(id, prefix), options)) return { bucket, prefix };
  }
  throw new CopysetError('not_found', `there is no object below ${printPath(given)}`);
}

/** Yields the current objects of a range. The versions of a key are sorted newest first. */
export async function* currentVersions(kv: Kv, range: KeyRange, options: CallOptions) {
  let lastKey: string | undefined;
  for await (const { record } of scanRecords(kv, versionCodec, range, options)) {
    if (record.key !== lastKey && !record.isDeleteMarker) yield record;
    lastKey = record.key;
  }
}

export function isSame(left: PinPath, right: PinPath): boolean {
  return left.bucket === right.bucket && left.prefix === right.prefix;
}

export function isBelow(inner: PinPath, outer: PinPath): boolean {
  return inner.bucket === outer.bucket && inner.prefix.startsWith(outer.prefix);
}

/** A pin outlives its objects and its bucket, so a command's path must not be looked up among the objects. */
export function isNamedBy(pin: PinPath, given: PinPath): boolean {
  return isSame(pin, given) || isBelow(pin, asDirectory(given));
}

export function asDirectory({ bucket, prefix }: PinPath): PinPath {
  return { bucket, prefix: prefix === '' || prefix.endsWith('/') ? prefix : `${prefix}/` };
}

export function printPath({ bucket, prefix }: PinPath): string {
  return `s3://${bucket}/${prefix}`;
}
