/** Object lock, according to userguide/object-lock.html. No retention ends while a sequence runs. */
import type { Answer } from '../answer.ts';
import type { Op } from '../operations.ts';
import { find, needBucket, versionHeader } from './objects.ts';
import { Refusal } from './refusal.ts';
import { isRetained, type State } from './state.ts';

export function putObjectLock(state: State, op: Op<'putObjectLock'>): Answer {
  const bucket = needBucket(state, op.bucket);
  if (bucket.status !== 'Enabled') throw new Refusal('InvalidBucketState');
  bucket.objectLock = { defaultMode: op.mode };
  return { status: 200, headers: {} };
}

export function putLock(state: State, op: Op<'putLegalHold'> | Op<'putRetention'>): Answer {
  const version = find(state, op);
  const bucket = needBucket(state, op.bucket);
  if (bucket.objectLock === undefined) throw new Refusal('InvalidRequest');
  if (op.kind === 'putLegalHold') version.legalHold = op.status;
  else {
    const isExtension =
      op.retention?.mode === version.retention?.mode && (op.retention?.year ?? 0) >= (version.retention?.year ?? 0);
    if (isRetained(version, op.bypasses) && !isExtension) throw new Refusal('AccessDenied');
    version.retention = op.retention;
  }
  version.wasChanged = true;
  return { status: 200, headers: versionHeader(bucket, version.id) };
}
