/** Reads the end of the change log from a watch. The events of one revision are one change. */
import { Steps } from '../../../base/async/steps.ts';
import { equalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { bytesOfChange } from '../change-codec.ts';
import { verifiedValue } from '../checksum.ts';
import { type Change, maxPageBytes, type Put, type Revision } from '../kv.ts';
import type { WatchAnswer } from './answers.ts';
import { decodeSum, sumOfKeys } from './key-sums.ts';
import type { KeySpace } from './transaction.ts';

export type WantedChanges = { readonly after: Revision; readonly upTo: Revision; readonly limit: number };

type Watcher = { readonly space: KeySpace; readonly clock: Clock };

/** Collects changes until the revision `upTo` is reached or a page is complete. `upTo` must have events. */
export async function collectChanges(
  responses: AsyncIterable<WatchAnswer>,
  watcher: Watcher,
  { upTo, limit }: WantedChanges,
): Promise<Change[]> {
  const changes: Change[] = [];
  let bytes = 0;
  for await (const change of revisionsIn(responses, watcher)) {
    if (change.revision > upTo) throw outOfOrder();
    if (change.puts.length + change.deletes.length > 0) {
      changes.push(change);
      bytes += bytesOfChange(change);
    }
    if (changes.length >= limit || bytes >= maxPageBytes || change.revision === upTo) return changes;
  }
  return [];
}

/**
 * Yields every revision, even one that has changed no entry. Each ends with a put of the head key, whose sum shows a
 * missing or damaged event.
 */
export async function* revisionsIn(
  responses: AsyncIterable<WatchAnswer>,
  { space, clock }: Watcher,
): AsyncGenerator<Change> {
  const steps = new Steps(clock);
  let open: { revision: Revision; puts: Put[]; deletes: Uint8Array[] } | undefined;
  let completed = 0;
  let skippedSum = 0;
  for await (const response of responses) {
    checkNotCancelled(response);
    for (const { isDelete, record } of response.events) {
      if (record === undefined) throw outOfOrder();
      const { key, revision } = record;
      if (revision <= completed || revision !== (open?.revision ?? revision)) throw outOfOrder();
      const value = isDelete ? undefined : verifiedValue(key, record.value);
      if (space.isEntry(key)) {
        open ??= { revision, puts: [], deletes: [] };
        if (value === undefined) open.deletes.push(space.ofEntry(key));
        else open.puts.push({ key: space.ofEntry(key), value });
      } else if (value === undefined) {
        throw outOfOrder();
      } else if (!equalBytes(key, space.head)) {
        skippedSum += decodeSum(value);
      } else {
        const sum = skippedSum + (open === undefined ? 0 : sumOfKeys({ put: open.puts, delete: open.deletes }));
        if (sum >>> 0 !== decodeSum(value)) throw outOfOrder();
        yield open ?? { revision, puts: [], deletes: [] };
        open = undefined;
        skippedSum = 0;
        completed = revision;
        if (steps.isPauseDue()) await steps.pause();
      }
    }
  }
}

/** Returns the revision to which etcd was compacted, from a watch that starts before it. */
export async function compactionIn(responses: AsyncIterable<WatchAnswer>): Promise<Revision> {
  for await (const response of responses) {
    if (response.compactRevision > 0n) return Number(response.compactRevision);
    checkNotCancelled(response);
  }
  return 0;
}

function checkNotCancelled({ canceled, compactRevision, cancelReason }: WatchAnswer): void {
  if (compactRevision > 0n)
    throw new CopysetError('kv.compacted', `etcd has compacted changes before revision ${compactRevision}`);
  if (canceled) throw new CopysetError('kv.unreachable', `etcd cancelled a watch: ${cancelReason}`);
}

export function outOfOrder(): CopysetError {
  return new CopysetError('catalog.damaged', "etcd returned the catalog's changes incompletely or out of order");
}
