/** Says what is lost if the damaged records of a sole member of etcd are deleted. */
import { hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { DamagedRecord } from '../../kv/etcd/damaged-records.ts';
import { EtcdKv } from '../../kv/etcd/etcd-kv.ts';
import { openDatabase } from './shared-catalog.ts';

/** What is lost with a record, by the first letter of its key. Other data may depend on the kinds that are not here. */
const losses: Readonly<Record<string, string>> = {
  O: 'a version of an object, with its data; an older version may become the current one',
  P: 'a part of an unfinished upload',
  D: 'an entry of the repair queue',
  T: 'an entry of the trash',
  F: 'the note that an upload has finished',
  G: 'the history of growth',
  e: 'an event for a webhook',
  k: 'the report of a link',
  p: 'the summary of a checkpoint pass',
  v: "the result of a replica's last verification",
};

/** `accept` deletes the records. It works until the stack is disposed. */
export async function findRecordLoss(stack: AsyncDisposableStack, url: string, directory: string) {
  const { kv } = stack.adopt(await openDatabase(url, directory), (database) => database.close());
  if (!(kv instanceof EtcdKv))
    throw new CopysetError('unsupported', 'The steps for this database are in docs/operating/damaged-catalog.md');
  const found = await kv.damagedRecords();
  return { records: found.map(describe), accept: () => kv.dropRecords(found) };
}

/** Throws if the store cannot do without the record. */
function describe({ stored, key, isRedundant }: DamagedRecord) {
  const text = Buffer.from(key ?? stored.key)
    .toString('latin1')
    .replace(/[^ -~]/g, '.');
  const loss = isRedundant ? 'nothing' : key && losses[text.charAt(0)];
  if (loss !== undefined) return { key: hex(stored.key), text, loss };
  throw new CopysetError(
    'catalog.damaged',
    `Other data may depend on the damaged record ${hex(stored.key)} (${text}), so nothing was deleted. ` +
      'Restore the catalog from a copy',
  );
}
