/** Reads the change log from a watch on past revisions. The events of one revision are one change. */
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { verifiedValue } from '../checksum.ts';
import type { Change, Put, Revision } from '../kv.ts';
import { Event_EventType } from './generated/kv_pb.js';
import type { WatchResponse } from './generated/rpc_pb.js';
import { decodeSum, sumOfKeys } from './key-sums.ts';
import type { KeySpace } from './transaction.ts';

/**
 * Collects changes until the revision `upTo` is reached or `limit` changes are complete. `upTo` must be a revision that
 * has events. Every revision ends with a put of the head key, whose sum shows a missing or damaged event.
 */
export async function collectChanges(
  responses: AsyncIterable<WatchResponse>,
  space: KeySpace,
  { upTo, limit }: { readonly upTo: Revision; readonly limit: number },
): Promise<Change[]> {
  const changes: Change[] = [];
  let open: { revision: Revision; puts: Put[]; deletes: Uint8Array[] } | undefined;
  let completed = 0;
  let skippedSum = 0;
  for await (const response of responses) {
    checkNotCancelled(response);
    for (const { type, kv } of response.events) {
      const revision = Number(kv?.modRevision);
      if (kv === undefined || revision <= completed || revision !== (open?.revision ?? revision)) throw outOfOrder();
      const value = type === Event_EventType.DELETE ? undefined : verifiedValue(kv.key, kv.value);
      if (space.isEntry(kv.key)) {
        open ??= { revision, puts: [], deletes: [] };
        if (value === undefined) open.deletes.push(space.ofEntry(kv.key));
        else open.puts.push({ key: space.ofEntry(kv.key), value });
      } else if (value === undefined) {
        throw outOfOrder();
      } else if (!equalBytes(kv.key, space.head)) {
        skippedSum += decodeSum(value);
      } else {
        const sum = skippedSum + (open === undefined ? 0 : sumOfKeys({ put: open.puts, delete: open.deletes }));
        if (revision > upTo || sum >>> 0 !== decodeSum(value)) throw outOfOrder();
        if (open !== undefined) changes.push(open);
        if (changes.length >= limit || revision === upTo) return changes;
        open = undefined;
        skippedSum = 0;
        completed = revision;
      }
    }
  }
  return [];
}

/** Returns the revision to which etcd was compacted, from a watch that starts before it. */
export async function compactionIn(responses: AsyncIterable<WatchResponse>): Promise<Revision> {
  for await (const response of responses) {
    if (response.compactRevision > 0n) return Number(response.compactRevision);
    checkNotCancelled(response);
  }
  return 0;
}

function checkNotCancelled({ canceled, compactRevision, cancelReason }: WatchResponse): void {
  if (compactRevision > 0n)
    throw new CopysetError('kv.compacted', `etcd has compacted changes before revision ${compactRevision}`);
  if (canceled) throw new CopysetError('kv.unreachable', `etcd cancelled a watch: ${cancelReason}`);
}

function outOfOrder(): CopysetError {
  return new CopysetError('catalog.damaged', "etcd returned the catalog's changes incompletely or out of order");
}
