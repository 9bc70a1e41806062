/** Finds and deletes the damaged records of a sole member, for an operator who accepts their loss. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { keyBeforeFlip } from '../checksum.ts';
import type { EtcdRecord } from './answers.ts';
import type { EtcdClient } from './client.ts';
import { scan } from './scan.ts';
import { cutLog, deleteOf, storedAs } from './transaction.ts';

export type DamagedRecord = {
  readonly stored: EtcdRecord;
  /** The entry's key, with a single flipped bit corrected. It is undefined if the record is not among the entries. */
  readonly key: Uint8Array | undefined;
  /** Whether the record is the driver's own, or an old value of a key that has a newer, intact one. */
  readonly isRedundant: boolean;
};

const maxRecords = 100;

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
  await scan(client.options.space, async (read) => [[contents, await client.readUnverified(read, call)]], { onDamage });
  return Array.fromAsync(found.values(), (record) => examine(client, record, call));
}

async function examine(client: EtcdClient, stored: EtcdRecord, call: CallOptions): Promise<DamagedRecord> {
  const { space } = client.options;
  const original = keyBeforeFlip(stored.key, stored.value) ?? stored.key;
  const reads = stored.key.byteLength === 0 ? [] : [{ key: stored.key }, { key: original }];
  const [atStored, atOriginal] = await client.read(reads, call);
  // Until etcd builds its index again, a damaged key leads nowhere, or to another record.
  if (!(atStored instanceof CopysetError))
    throw refusal('etcd cannot delete a damaged key before it restarts. Restart etcd or its node, and try again');
  const current = atOriginal instanceof CopysetError ? undefined : atOriginal?.records[0];
  return {
    stored,
    key: space.isEntry(original) ? space.ofEntry(original) : undefined,
    isRedundant: space.isOwn(original) || (current !== undefined && current.revision > stored.revision),
  };
}

/** Deletes all of the records or none, and cuts the change log, so that the nodes drop what they have cached. */
export async function dropRecords(client: EtcdClient, records: readonly DamagedRecord[], call: CallOptions) {
  const compare = records.map(({ stored }) => storedAs(stored.key, stored.value));
  const success = [...records.map(({ stored }) => deleteOf(stored.key)), ...cutLog(client.options.space)];
  if (!(await client.write({ compare, success }, call)))
    throw refusal('A damaged record has changed meanwhile, so nothing was deleted. Run the command again');
}

function refusal(message: string): CopysetError {
  return new CopysetError('precondition_failed', message);
}
