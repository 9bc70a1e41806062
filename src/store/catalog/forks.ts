/** The rules for the buckets that are forks. features/forks creates and removes them. */
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import { rangeOf } from './codec.ts';
import { type BucketFork, type BucketRecord, isPartialFork } from './records/bucket.ts';

const cursorPrefix = 'fork ';

/** The cursors of the forks that are being filled. Such a fork may still copy any version that was written after it. */
export const forkCursors = rangeOf('cursor', utf8(cursorPrefix));

export function forkCursorName({ id }: Pick<BucketFork, 'id'>): string {
  return cursorPrefix + id;
}

/** Throws `request.invalid` for a partial fork, which a client would take for the whole data set. */
export function refusePartialFork(bucket: BucketRecord): void {
  if (!isPartialFork(bucket)) return;
  const problem = `Bucket ${bucket.name} is a fork that is being filled or removed, so it lacks objects`;
  throw new CopysetError('request.invalid', `${problem}. Wait until \`copyset bucket fork\` has ended`, {
    details: { what: 'bucket_state' },
  });
}

/** Throws if the bucket is a fork whose objects must not change: `access.denied` if it is read-only. */
export function refuseFrozenFork(bucket: BucketRecord): void {
  refusePartialFork(bucket);
  if (bucket.fork?.isReadOnly !== true) return;
  const { name } = bucket;
  const advice =
    `${cmd`copyset bucket fork s3://${name} NEW_NAME`} makes a copy that you can change, and ` +
    `${cmd`copyset bucket rm ${name}`} removes it`;
  throw new CopysetError('access.denied', `Bucket ${name} is a read-only fork. ${advice}`, {
    details: { what: 'fork' },
  });
}
