/** Stores the last verification of each replica, in the replica and at the home, and says when the next is due. */

import type { CallOptions } from '../../../../base/async/abort.ts';
import type { LastVerification, Verification } from '../../../../contracts/admin/verification.ts';
import { type ReplicatedBucket, readLink } from '../../../../store/catalog/replicated.ts';
import { absent, asRead, readRecord, scanRecords, transact, unchanged } from '../../../../store/catalog/stored.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import {
  type VerificationPosition,
  type VerificationRecord,
  verificationCodec,
  verificationKey,
  verificationsOf,
} from './record.ts';

/** A verification that has failed is tried again after this time, or after a period if that is shorter. */
const retryMs = 60 * 60_000;

type Outcome = Pick<Verification, 'replica' | 'versions' | 'found' | 'repaired' | 'error'>;

/**
 * Stores the outcome of a verification. A failure keeps the last result, and never lowers the number of differences.
 */
export function storeResult(deps: SiteDependencies, bucket: ReplicatedBucket, outcome: Outcome, options: CallOptions) {
  const { kv } = deps.context;
  const { replica, versions, found, repaired, error } = outcome;
  const key = verificationKey(bucket.id, replica);
  const attempt = async () => {
    const stored = await readRecord(kv, verificationCodec, key, options);
    const first = firstRecord(deps, replica);
    const nowMs = first.sinceMs;
    const differences = found - repaired;
    const before = stored?.record ?? first;
    const record =
      error === undefined
        ? { ...first, endedAtMs: nowMs, versions, differences, repaired }
        : { ...before, differences: Math.max(differences, before.differences), failedAtMs: nowMs, error };
    const put = [{ key, value: verificationCodec.encode(record) }];
    return { commit: { expect: [asRead(key, stored)], put }, value: undefined };
  };
  return transact(kv, attempt, options);
}

/** Returns where the scheduled verification continues, and a function that stores how far it has come. */
export async function openPosition(
  { context: { kv } }: SiteDependencies,
  { id, sites }: ReplicatedBucket,
  call: CallOptions,
) {
  const { self, home, epoch } = sites;
  const read = () => readRecord(kv, verificationCodec, verificationKey(id, self), call);
  const { position, sinceMs } = (await read())?.record ?? {};
  const lastScan = (await readLink(kv, id, home, call))?.lastScan;
  const save = async (reached: Omit<VerificationPosition, 'home' | 'epoch'>) => {
    const stored = await read();
    // A verification on request may have ended the period.
    if (stored === undefined || stored.record.sinceMs !== sinceMs) return;
    const value = verificationCodec.encode({ ...stored.record, position: { ...reached, home, epoch, lastScan } });
    await kv.commit({ expect: [unchanged(stored)], put: [{ key: stored.key, value }] }, call);
  };
  const isValid = position?.home === home && position.epoch === epoch && position.lastScan === lastScan;
  return { start: isValid ? position : undefined, save };
}

function firstRecord({ wallMs }: SiteDependencies, replica: string): VerificationRecord {
  return { replica, sinceMs: Math.floor(wallMs()), versions: 0, differences: 0, repaired: 0 };
}

/** Returns the replicas whose results this site keeps. */
function keptBy({ sites: { home, self, replicas } }: ReplicatedBucket): readonly string[] {
  return home === self ? replicas : [self];
}

export async function readResults(deps: SiteDependencies, bucket: ReplicatedBucket, options: CallOptions) {
  const { context, wallMs, verifyPeriodMs = 0 } = deps;
  const results: LastVerification[] = [];
  for await (const { record } of scanRecords(context.kv, verificationCodec, verificationsOf(bucket.id), options)) {
    const { replica, sinceMs, endedAtMs, versions, differences, repaired, error } = record;
    const isOverdue = verifyPeriodMs > 0 && wallMs() > sinceMs + 2 * verifyPeriodMs;
    const isWorthTelling = endedAtMs !== undefined || error !== undefined || isOverdue;
    if (isWorthTelling && keptBy(bucket).includes(replica))
      results.push({ replica, endedAtMs, versions, differences, repaired, error, isOverdue });
  }
  return results;
}

/**
 * Starts the period of each new replica, and forgets former replicas. Resolves with true if this site is a replica that
 * should verify itself now.
 */
export async function keepSchedule(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<boolean> {
  const { context, wallMs, verifyPeriodMs = 0 } = deps;
  const { kv } = context;
  const records = new Map<string, VerificationRecord>();
  for await (const { key, record } of scanRecords(kv, verificationCodec, verificationsOf(bucket.id), options)) {
    if (keptBy(bucket).includes(record.replica)) records.set(record.replica, record);
    else await kv.commit({ delete: [key] }, options);
  }
  for (const replica of keptBy(bucket).filter((site) => !records.has(site))) {
    const key = verificationKey(bucket.id, replica);
    const value = verificationCodec.encode(firstRecord(deps, replica));
    await kv.commit({ expect: [absent(key)], put: [{ key, value }] }, options);
  }
  const own = records.get(bucket.sites.self);
  if (own === undefined) return false;
  // A time in the future was read from a clock that has since been corrected.
  const hasPassed = (ms: number, sinceMs = 0) => Math.abs(wallMs() - sinceMs) >= ms;
  return hasPassed(verifyPeriodMs, own.sinceMs) && hasPassed(Math.min(retryMs, verifyPeriodMs), own.failedAtMs);
}
