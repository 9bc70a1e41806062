/**
 * Finds and deletes the damaged records of a sole member, for an operator who accepts their loss. A flipped bit in a
 * key affects two entries: the record is missing from its own key, and hides whatever the other key had before.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { keyBeforeFlip, verifiedValue } from '../checksum.ts';
import type { Revision } from '../kv.ts';
import { type EtcdRecord, orDamage, type WatchAnswer } from './answers.ts';
import type { EtcdClient } from './client.ts';
import { scan } from './scan.ts';
import { cutLog, deleteOf, putOf, storedAs, unchangedSince } from './transaction.ts';

/** `key` is undefined if the record is not among the entries. */
export type Loss = {
  readonly key: Uint8Array | undefined;
  readonly cause: 'unreadable' | 'maybe-deleted' | 'maybe-hidden' | 'creation-revision';
};

/** An intact value that is known to be the newest of its key. `replaces` is the revision of an older one in force. */
type Repair = { readonly key: Uint8Array; readonly value: Uint8Array; readonly replaces?: Revision };

export type DamagedRecord = {
  readonly stored: EtcdRecord;
  /** The entry's key, with a single flipped bit corrected. It is undefined if the record is not among the entries. */
  readonly key: Uint8Array | undefined;
  readonly losses: readonly Loss[];
  readonly repairs: readonly Repair[];
};

/** The remedy for one key. It is undefined if the key needs nothing. */
type Fate = Loss | Repair | undefined;

/** A record takes up to two of the 128 operations of a transaction. */
const maxRecords = 60;

export async function findDamagedRecords(client: EtcdClient, call: CallOptions): Promise<DamagedRecord[]> {
  if ((await client.voters(call)).length > 1)
    throw refusal('etcd has several members, so another may have the records. Run `copyset catalog verify`');
  const found = new Map<string, EtcdRecord>();
  const onDamage = (record: EtcdRecord) => {
    // A damaged record at the end of a page is also the first of the next page.
    found.set(`${record.revision} ${record.key.join()}`, record);
    if (found.size > maxRecords) throw refusal(`More than ${maxRecords} records are damaged. Restore the catalog`);
  };
  const contents = { digest: '', damage: new Set<string>() };
  const { space, clock } = client.options;
  await scan(space, async (read) => [[contents, await client.readUnverified(read, call)]], { clock, onDamage });
  return Array.fromAsync(found.values(), (record) => examine(client, record, call));
}

async function examine(client: EtcdClient, stored: EtcdRecord, call: CallOptions): Promise<DamagedRecord> {
  const { space } = client.options;
  const original = keyBeforeFlip(stored.key, stored.value) ?? stored.key;
  const reads = stored.key.byteLength === 0 ? [] : [{ key: stored.key }];
  const [atStored] = await client.read(reads, call);
  // Until etcd builds its index again, a damaged key leads nowhere, or to another record.
  if (!(atStored instanceof CopysetError))
    throw refusal('etcd cannot delete a damaged key before it restarts. Restart etcd or its node, and try again');
  const mayHideEntry = !equalBytes(original, stored.key) && space.isEntry(stored.key);
  const fates = [
    await fateOfOriginal(client, stored, original, call),
    mayHideEntry ? await fateOfHidden(client, stored, call) : undefined,
  ].filter((fate) => fate !== undefined);
  return {
    stored,
    key: space.isEntry(original) ? space.ofEntry(original) : undefined,
    losses: fates.filter((fate) => 'cause' in fate),
    repairs: fates.filter((fate) => 'value' in fate),
  };
}

/** Decides about the key under which the record was written. */
async function fateOfOriginal(client: EtcdClient, stored: EtcdRecord, key: Uint8Array, call: CallOptions) {
  const { space } = client.options;
  if (space.isOwn(key)) return undefined;
  const loss = (cause: Loss['cause']): Fate => ({ key: space.isEntry(key) ? space.ofEntry(key) : undefined, cause });
  const value = orDamage(() => verifiedValue(key, stored.value));
  if (value instanceof CopysetError) return loss('unreadable');
  if (equalBytes(key, stored.key)) {
    // Only a revision is damaged. A put keeps that of the key's creation, and no transaction can delete and put a key.
    const { revision } = await client.readUnverified({ key, countOnly: true }, call);
    return stored.created >= 1 && stored.created <= revision ? { key, value } : loss('creation-revision');
  }
  const [page] = await client.read([{ key }], call);
  const current = page instanceof CopysetError ? undefined : page?.records[0];
  if (current === undefined) return loss('maybe-deleted');
  // Any later put or delete would have replaced an older value too.
  return current.revision > stored.revision ? undefined : { key, value, replaces: current.revision };
}

/** Decides about the key to which the record has moved. Only etcd's history shows what that key had before. */
async function fateOfHidden(client: EtcdClient, { key, revision }: EtcdRecord, call: CallOptions): Promise<Fate> {
  const unknown: Loss = { key: client.options.space.ofEntry(key), cause: 'maybe-hidden' };
  try {
    const [page] = await client.read([{ key, revision: BigInt(revision - 1) }], call);
    if (page === undefined || page instanceof CopysetError) return unknown;
    // That read misses a write of the key in the same transaction as the damaged record.
    if ((await client.history({ key, startRevision: BigInt(revision) }, countFirstEvents, call)) !== 1) return unknown;
    const [hidden] = page.records;
    return hidden && { key, value: hidden.value };
  } catch (error) {
    if (isCopysetError(error, 'kv.compacted')) return unknown;
    throw error;
  }
}

async function countFirstEvents(responses: AsyncIterable<WatchAnswer>): Promise<number> {
  for await (const { events, canceled } of responses) {
    const { length } = Array.from(events);
    if (canceled || length > 0) return length;
  }
  return 0;
}

/** Deletes and repairs in one transaction, and cuts the change log, so that the nodes drop what they have cached. */
export async function dropRecords(client: EtcdClient, records: readonly DamagedRecord[], call: CallOptions) {
  const compare = records.map(({ stored }) => storedAs(stored.key, stored.value));
  const success = cutLog(client.options.space);
  for (const { stored, repairs } of records) {
    if (!repairs.some(({ key }) => equalBytes(key, stored.key))) success.push(deleteOf(stored.key));
    for (const { key, value, replaces } of repairs) {
      if (replaces !== undefined) compare.push(unchangedSince(key, replaces));
      success.push(putOf(key, value));
    }
  }
  if (!(await client.write({ compare, success }, call)))
    throw refusal('A damaged record has changed meanwhile, so nothing was deleted. Run the command again');
}

function refusal(message: string): CopysetError {
  return new CopysetError('precondition_failed', message);
}
