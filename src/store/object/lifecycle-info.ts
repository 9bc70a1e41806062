/** Applies lifecycle rules to the results of the object API, and limits their size. */

import { CopysetError } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import { type Aged, objectExpiration } from '../catalog/lifecycle/rules.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { lifecycleCodec } from '../catalog/records/lifecycle.ts';
import type { WithLifecycle } from './store.ts';

/** Adds the expiration to the description of a current version. */
export function withExpiration<Info>(info: Info, { lifecycle }: BucketRecord, version: Aged): Info {
  const expiration = lifecycle && objectExpiration(lifecycle, version);
  return expiration === undefined ? info : { ...info, expiration };
}

/** The rules are part of the bucket's record, which every write compares. */
const maxLifecycleBytes = 64 * KiB;

export function checkLifecycleSize({ lifecycle }: WithLifecycle): void {
  if (lifecycle === undefined || lifecycleCodec.encode(lifecycle).byteLength <= maxLifecycleBytes) return;
  const problem = 'the lifecycle rules need more than 64 KiB; use fewer rules, or shorter ids and prefixes';
  throw new CopysetError('request.too_large', problem, { details: { reason: 'bucket-document' } });
}
