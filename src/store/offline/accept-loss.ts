/** Says what is lost with too many journals or with damaged records of etcd, and continues without it on request. */

import { isDeepStrictEqual } from 'node:util';
import { hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { DamagedRecord, Loss } from '../kv/etcd/damaged-records.ts';
import { EtcdKv } from '../kv/etcd/etcd-kv.ts';
import type { JournalLoss } from '../startup/catalog/accepted-loss.ts';
import { acceptJournalLoss, findJournalLoss } from '../startup/catalog/accepted-loss.ts';
import { openDatabase } from '../startup/catalog/shared-catalog.ts';
import { becomeFileOwner } from '../startup/directory/file-owner.ts';

export type JournalReview = {
  /** Undefined if the store can start with its journals. */
  readonly loss: JournalLoss | undefined;
  /** Rejects with `precondition_failed` if the loss is another one by now. */
  readonly refuseChange: () => Promise<void>;
  /** Lets the store continue without the lost journals. `newDisk` is needed if no disk is left. */
  readonly accept: (newDisk: string | undefined) => Promise<void>;
};

/** Root becomes the owner of the data directory first. */
export async function reviewJournalLoss(directory: string): Promise<JournalReview> {
  await becomeFileOwner(directory);
  const loss = await findJournalLoss(directory);
  return {
    loss,
    refuseChange: async () => {
      if (!isDeepStrictEqual(await findJournalLoss(directory), loss))
        throw new CopysetError('precondition_failed', 'the journals have changed meanwhile; run the command again');
    },
    accept: async (newDisk) => {
      if (loss !== undefined) await acceptJournalLoss(directory, loss, newDisk);
    },
  };
}

/** What is lost with a record, by the first letter of its key. Other data may depend on the kinds that are not here. */
const lossByKind: Readonly<Record<string, string>> = {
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

const causes: Readonly<Record<Loss['cause'], string>> = {
  unreadable: 'fails its checksum',
  'maybe-deleted': 'has an intact value, which is not put back because the key may have been deleted since',
  'maybe-hidden': 'may have had a record that the damaged one has replaced',
  'creation-revision': 'has an intact value, but etcd cannot correct the revision of its creation',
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
function describe({ stored, key, losses, repairs }: DamagedRecord) {
  const text = printable(key ?? stored.key);
  const lost = losses.map((loss) => {
    const name = printable(loss.key ?? stored.key);
    const reason = `${name} ${causes[loss.cause]}`;
    const what = loss.key && lossByKind[name.charAt(0)];
    if (what !== undefined) return `${what} (${reason})`;
    throw new CopysetError(
      'catalog.damaged',
      `Other data may depend on the damaged record ${hex(stored.key)} (${text}), so nothing was deleted: ${reason}. ` +
        'Restore the catalog from a copy',
    );
  });
  const restored = repairs.map((repair) => printable(repair.key));
  return { key: hex(stored.key), text, loss: lost.join(', and ') || 'nothing', restored };
}

function printable(key: Uint8Array): string {
  return Buffer.from(key)
    .toString('latin1')
    .replace(/[^ -~]/g, '.');
}
