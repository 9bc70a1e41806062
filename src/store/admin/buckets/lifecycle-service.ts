/** Explains lifecycle rules, and reports the state of their passes. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { dayMs } from '../../../base/units.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import {
  type LifecycleEffect,
  type LifecycleService,
  type LifecycleStatus,
  maxLifecycleStatuses,
} from '../../../contracts/admin/lifecycle-service.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { findBucket } from '../../catalog/buckets.ts';
import { keepsVersions } from '../../catalog/find-version.ts';
import { isPermanent } from '../../catalog/lifecycle/expire.ts';
import { type DueTransition, type DueVersion, findDueUploads, scanVersions } from '../../catalog/lifecycle/find-due.ts';
import { hasTransitions } from '../../catalog/lifecycle/rules.ts';
import { appliesTransitions, requireColdPlacement } from '../../catalog/lifecycle/transition.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import {
  allLifecyclePasses,
  type Lifecycle,
  type LifecyclePass,
  lifecyclePassCodec,
} from '../../catalog/records/lifecycle.ts';
import { isReplica } from '../../catalog/replicated.ts';
import { versionIdOf } from '../../catalog/stamps.ts';
import { uploadedBytes } from '../../catalog/uploads.ts';
import { hasActiveRules } from '../../maintenance/lifecycle.ts';
import type { ObjectContext } from '../../object/context.ts';
import { RangeSummary } from '../status/range-summary.ts';

const versionsPerProgress = 10_000;

/** Reads the XML of a lifecycle configuration, and throws if the S3 API would refuse it. */
export type ParseRules = (pieces: readonly Uint8Array[]) => Lifecycle['rules'];

export function lifecycleService({ kv, clock, stamps }: ObjectContext, parseRules: ParseRules): LifecycleService {
  return {
    async *explainLifecycle({ bucket: name, configuration, withinMs = 0 }, { signal } = {}) {
      const { record: bucket } = await findBucket(kv, name, { signal });
      const query = {
        lifecycle: lifecycleOf(bucket, configuration, parseRules),
        nowMs: stamps.next().modifiedAtMs + withinMs,
        clock,
        signal,
      };
      // Only the home decides whether it takes the rules.
      if (configuration !== undefined && query.lifecycle.rules.some(hasTransitions) && !isReplica(bucket))
        requireColdPlacement(bucket);
      let scannedVersions = 0;
      for await (const { due, transition } of scanVersions(kv, bucket, query)) {
        if (due !== undefined) yield effectOf(bucket, due);
        if (transition !== undefined && appliesTransitions(bucket)) yield moveOf(bucket, transition);
        if (++scannedVersions % versionsPerProgress === 0) yield { kind: 'progress', scannedVersions };
      }
      for await (const { upload, ruleId, atMs } of findDueUploads(kv, bucket, query)) {
        const bytes = await uploadedBytes(kv, upload.record.id, { signal });
        yield { kind: 'upload', action: 'abort', key: upload.record.key, bytes, ruleId, dueAtMs: atMs };
      }
      yield { kind: 'progress', scannedVersions };
    },
  };
}

function lifecycleOf(
  { name, lifecycle }: BucketRecord,
  configuration: string | undefined,
  parseRules: ParseRules,
): Lifecycle {
  if (configuration === undefined) {
    if (lifecycle !== undefined) return lifecycle;
    const details = { hint: 'name a file with the rules that you want to try' };
    throw new CopysetError('request.invalid', `Bucket ${name} has no lifecycle rules`, { details });
  }
  try {
    return { rules: parseRules([utf8(configuration)]) };
  } catch (cause) {
    throw new CopysetError('request.invalid', `The rules would be refused: ${toCopysetError(cause).message}`, {
      cause,
    });
  }
}

function effectOf(bucket: BucketRecord, due: DueVersion): LifecycleEffect {
  const { kind, version, ruleId, atMs: dueAtMs } = due;
  const versionId = keepsVersions(bucket) ? versionIdOf(version) : undefined;
  const removal = isPermanent(bucket, due) ? 'delete' : 'hide';
  const action = due.isProtected ? 'keep' : removal;
  return { kind, action, key: version.key, versionId, bytes: version.bytes, ruleId, dueAtMs };
}

function moveOf(bucket: BucketRecord, { kind, version: { record }, ruleId, atMs }: DueTransition): LifecycleEffect {
  const versionId = keepsVersions(bucket) ? versionIdOf(record) : undefined;
  return { kind, action: 'move', key: record.key, versionId, bytes: record.bytes, ruleId, dueAtMs: atMs };
}

/** A pass begins after every midnight, so at least one has been missed after this time. */
const overdueMs = 2 * dayMs;

const maxIssues = 10;

export type PassSummary = RangeSummary<Map<BucketId, LifecyclePass>>;

export function summaryOfPasses(context: ObjectContext): PassSummary {
  return new RangeSummary(context, {
    range: allLifecyclePasses,
    empty: () => new Map<BucketId, LifecyclePass>(),
    add: (passes, value) => {
      const pass = lifecyclePassCodec.decode(value);
      return passes.set(pass.bucketId, pass);
    },
  });
}

/** Returns the states of the buckets with enabled rules, and warnings for those that have a problem. */
export async function lifecycleHealth({ buckets, clock }: ObjectContext, summary: PassSummary, options: CallOptions) {
  const all = await buckets.where(hasActiveRules, options);
  if (all.length === 0) return { statuses: [], issues: [] };
  const { sum: passes, isAll, ageMs = 0 } = await summary.read(options);
  const readAtMs = clock.wallMs() - ageMs;
  const problemOf = ({ problem, upToDateAtMs }: LifecyclePass) =>
    problem ?? (readAtMs - upToDateAtMs > overdueMs ? 'no pass has ended for two days' : undefined);
  const {
    behind = [],
    unknown = [],
    others = [],
  } = Object.groupBy(all, ({ id }) => {
    const pass = passes.get(id);
    if (pass === undefined) return isAll ? 'others' : 'unknown';
    return problemOf(pass) === undefined ? 'others' : 'behind';
  });
  const ruled = [...behind, ...unknown, ...others].slice(0, maxLifecycleStatuses);
  const statuses = ruled.map(({ id, name: bucket }): LifecycleStatus => {
    const pass = passes.get(id);
    const { scannedVersions = 0, expiredVersions = 0, deletedBytes = 0, abortedUploads = 0 } = pass ?? {};
    const { coldVersions = 0, coldBytes = 0 } = pass ?? {};
    const counts = { scannedVersions, expiredVersions, deletedBytes, abortedUploads, coldVersions, coldBytes };
    if (pass === undefined) return { bucket, state: isAll ? 'waiting' : 'unknown', ...counts, protectedVersions: 0 };
    const { upToDateAtMs, endedAtMs, protectedVersions } = pass;
    const state = endedAtMs === undefined ? 'running' : 'done';
    return { bucket, state, upToDateAtMs, ...counts, protectedVersions, problem: problemOf(pass) };
  });
  const age = ageMs === 0 ? '' : ` This was read ${Math.round(ageMs / 60_000)} minutes ago.`;
  const issues = statuses
    .slice(0, maxIssues)
    .flatMap(({ bucket, problem }) =>
      problem === undefined
        ? []
        : issue(
            'data.lifecycle_behind',
            { buckets: [bucket] },
            `The lifecycle rules of bucket ${bucket} are behind: ${problem}.${age}`,
          ),
    );
  return { statuses, issues };
}
