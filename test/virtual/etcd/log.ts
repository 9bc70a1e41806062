/**
 * Every write that any cluster has committed. A member's disk and a snapshot hold only the number of their last entry,
 * which is cheap to write. Copying or deleting that file still has the effect of copying or deleting the data.
 */
import { fromBinary } from '@bufbuild/protobuf';
import { CompactionRequestSchema, TxnRequestSchema } from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import type { Request } from './channel.ts';
import { compact, type Database, emptyDatabase } from './database.ts';
import { type Outcome, transact } from './transaction.ts';

type Write = Pick<Request, 'method' | 'message'>;
/** Two entries have the same predecessor if a cluster has continued from an old copy. */
type Entry = Write & { readonly previous: number };

/** The database after an entry. Entries are numbered from 1, in the order of time. */
export type State = { readonly entry: number; readonly database: Database };

const entries: Entry[] = [];
/** Some of the states, from which the others can be computed quickly. */
const checkpoints = new Map([[0, emptyDatabase]]);
const entriesPerCheckpoint = 1_000;
const maxCheckpoints = 16;

export function append(before: State, { method, message }: Write, database: Database): State {
  const entry = entries.push({ method, message, previous: before.entry });
  if (entry % entriesPerCheckpoint === 0) keepCheckpoint({ entry, database });
  return { entry, database };
}

export function keepCheckpoint({ entry, database }: State): void {
  checkpoints.set(entry, database);
  const [, oldest] = checkpoints.keys();
  if (checkpoints.size > maxCheckpoints && oldest !== undefined) checkpoints.delete(oldest);
}

/** Returns undefined if there is no such entry. */
export function stateAt(entry: number): State | undefined {
  const writes: Write[] = [];
  let database = checkpoints.get(entry);
  for (let at = entry; database === undefined; database = checkpoints.get(at)) {
    const write = entries[at - 1];
    if (write === undefined) return undefined;
    writes.push(write);
    at = write.previous;
  }
  for (const write of writes.reverse()) database = applyWrite(database, write).database;
  return { entry, database };
}

export function applyWrite(database: Database, { method, message }: Write): Outcome {
  if (method === 'Txn') return transact(database, fromBinary(TxnRequestSchema, message));
  return { database: compact(database, Number(fromBinary(CompactionRequestSchema, message).revision)), answer: '' };
}
