/**
 * Charges versions that share their content once against a quota. A bucket with a quota has a count for each content
 * id, which changes in the same commit as the versions. The first version is charged, and the last one gives the bytes
 * back, whichever versions those are. So nobody keeps free copies by deleting their original. Each
 * version still pays for its own record.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Commit, Expectation, Kv, Put } from '../kv/kv.ts';
import { type CountedVersion, versionCharge } from './charges.ts';
import { contentCountCodec, contentCountKey, contentCountsOf } from './records/content-count.ts';
import { asRead, readRecord } from './stored.ts';

type Versions = { readonly added?: readonly CountedVersion[]; readonly removed?: readonly CountedVersion[] };

/** Returns the change of the charged bytes, and the operations that update the counts. */
export async function planCharge(
  kv: Kv,
  bucket: BucketId,
  { added = [], removed = [] }: Versions,
  options: CallOptions,
) {
  const plan = { bytes: 0, expect: [] as Expectation[], put: [] as Put[], delete: [] as Uint8Array[] };
  const changes = new Map<string, { readonly key: Uint8Array; readonly bytes: number; versions: number }>();
  const count = (version: CountedVersion, sign: number) => {
    const { contentId, bytes } = version;
    plan.bytes += sign * versionCharge(version);
    if (contentId === undefined) return;
    const versions = sign + (changes.get(hex(contentId))?.versions ?? 0);
    changes.set(hex(contentId), { key: contentCountKey(bucket, contentId), bytes, versions });
  };
  for (const version of added) count(version, 1);
  for (const version of removed) count(version, -1);
  const changed = [...changes.values()].filter(({ versions }) => versions !== 0);
  const counts = await Promise.all(changed.map(({ key }) => readRecord(kv, contentCountCodec, key, options)));
  for (const [at, { key, bytes, versions }] of changed.entries()) {
    const before = counts[at]?.record.versions ?? 0;
    const after = before + versions;
    plan.bytes += bytes * (Math.min(after, 1) - Math.min(before, 1));
    plan.expect.push(asRead(key, counts[at]));
    if (after > 0) plan.put.push({ key, value: contentCountCodec.encode({ versions: after }) });
    else if (before > 0) plan.delete.push(key);
  }
  return plan;
}

/** Deletes all counts of a bucket in batches. It stops when `commit` resolves with false. */
export async function removeContentCounts(
  kv: Kv,
  bucket: BucketId,
  commit: (change: Commit) => Promise<boolean>,
  options: CallOptions,
): Promise<void> {
  for (;;) {
    const { entries } = await kv.range({ ...contentCountsOf(bucket), limit: kv.limits.maxOpsPerCommit - 2 }, options);
    if (entries.length === 0 || !(await commit({ delete: entries.map(({ key }) => key) }))) return;
  }
}
