/** What the server's own copies need in order to write last files last. base/checkpoints/copy-order.ts says why. */
import { fileRoles } from '../../base/checkpoints/file-roles.ts';
import { memoize } from '../../base/memoize.ts';
import { matchRules } from './checkpoints.ts';
import type { BucketRecord } from './records/bucket.ts';

const rolesIn = memoize(({ checkpointRules = [] }: BucketRecord) => fileRoles(checkpointRules));

export function roleOf(bucket: BucketRecord, key: string) {
  return rolesIn(bucket)(key);
}

export function isLastFile(bucket: BucketRecord, key: string): boolean {
  return roleOf(bucket, key).last !== undefined;
}

/** Returns the keys of the last files that the bucket's rules name for a shard. */
export function lastFilesAbove(bucket: BucketRecord, key: string): string[] {
  const keys = [...matchRules(bucket, key)].map(({ rule, match }) => `${match.path}${rule.lastFile ?? ''}`);
  return key.endsWith('/') || keys.includes(key) ? [] : [...new Set(keys)];
}

const maxFolders = 100_000;

export const heldBackReason =
  'it marks its folder as complete, and another file there was not restored; name its key to restore it anyway';

/** Remembers the folders in which a file was not copied. If there are too many, all folders count as incomplete. */
export class IncompleteFolders {
  readonly #bucket: BucketRecord;
  readonly #folders = new Set<string>();

  constructor(bucket: BucketRecord) {
    this.#bucket = bucket;
  }

  noteMissing(key: string): void {
    if (key.endsWith('/') || this.#folders.size > maxFolders) return;
    for (const { index } of key.matchAll(/\//g)) this.#folders.add(key.slice(0, index + 1));
  }

  /** Whether the key is the last file of such a folder. */
  holdsBack(key: string): boolean {
    const folder = roleOf(this.#bucket, key).last?.of;
    return folder?.endsWith('/') === true && (this.#folders.has(folder) || this.#folders.size > maxFolders);
  }
}
