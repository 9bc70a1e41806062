/** The checks that SQLite and PostgreSQL share. Their drivers see only one copy of the database. */
import type { CallOptions } from '../../base/async/abort.ts';
import { shareNextCall } from '../../base/async/shared-call.ts';
import { compareBytes } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Change, Entry, Kv, RangeQuery, Revision } from './kv.ts';
import type { Verification, VerifyOptions } from './verification.ts';

/** `problem` completes a sentence about the catalog. */
export function damage(problem: string): CopysetError {
  return new CopysetError('catalog.damaged', `the catalog ${problem}`);
}

/** Throws `catalog.damaged` unless the keys ascend and lie within the bounds. */
export function checkKeyOrder(
  entries: readonly Pick<Entry, 'key'>[],
  { from, to }: Pick<RangeQuery, 'from' | 'to'>,
): void {
  let previous: Uint8Array | undefined;
  for (const { key } of entries) {
    const isInOrder = previous === undefined ? compareBytes(from, key) <= 0 : compareBytes(previous, key) < 0;
    if (!isInOrder) throw damage('returned a record out of order');
    previous = key;
  }
  if (previous !== undefined && to !== undefined && compareBytes(previous, to) >= 0)
    throw damage('returned a record outside the requested range');
}

/** Throws `catalog.damaged` unless there is one change for each revision after `after`, up to `upTo`. */
export function checkComplete(changes: readonly Change[], after: Revision, upTo: Revision): void {
  const isInOrder = changes.every(({ revision }, at) => revision === after + at + 1);
  if (isInOrder && changes.length === Math.max(0, upTo - after)) return;
  throw damage(`has a gap in its change log between the revisions ${after} and ${upTo}`);
}

/** How far a verification has come. */
export type VerifiedSoFar = Pick<Verification, 'revision' | 'records'>;

/** Runs a verification to its end or its first damage. The order of the keys cannot be trusted beyond that. */
export async function runVerification(
  steps: AsyncIterable<VerifiedSoFar>,
  { onProgress }: VerifyOptions,
): Promise<Verification> {
  let reached: VerifiedSoFar = { revision: 0, records: 0 };
  try {
    for await (reached of steps) onProgress?.(reached.records);
    return { ...reached, problems: [], members: [] };
  } catch (error) {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    return { ...reached, problems: [error.message], members: [] };
  }
}

/** Returns a function that rejects unless the whole catalog verifies. Concurrent callers share the next pass. */
export function sharedConfirmation(kv: Pick<Kv, 'verify'>): (options: CallOptions) => Promise<void> {
  return shareNextCall(async (options) => {
    const [problem] = (await kv.verify(options)).problems;
    if (problem !== undefined) throw new CopysetError('catalog.damaged', problem);
  });
}
