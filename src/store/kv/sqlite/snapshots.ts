/** Reads the whole file, for the snapshots of the journals and for verification. */

import type { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { emptyBytes, successor } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Entry } from '../kv.ts';
import { checkKeyOrder, damage, runVerification, type VerifiedSoFar } from '../single-copy.ts';
import { entryBatches } from '../staging.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { checkSchema, openConnection, prepareRows, readMeta, sqliteError } from './catalog-file.ts';
import { SqliteReader } from './reader.ts';
import { count, entryOf, type Meta, selectEntries, type Tally } from './rows.ts';
import { RunningTally } from './running-tally.ts';
import type { Transactions } from './transactions.ts';

const changesPerTurn = 64;

type Pinned = Disposable & { readonly database: DatabaseSync; readonly meta: Meta };

/** Verifies a file without changing it. This is safe while a server uses the file. */
export function verifyCatalogFile(path: string, options: VerifyOptions = {}): Promise<Verification> {
  const snapshots = new Snapshots(path, (error) => sqliteError(error, path));
  return runVerification(snapshots.verify(undefined, options), options);
}

/** Each snapshot reads through a new connection, so SQLite's cache cannot hide damage from it. */
export class Snapshots {
  readonly #path: string;
  readonly #translate: (error: unknown) => CopysetError;
  readonly #open = new Set<DatabaseSync>();

  /** `translate` receives every error of a read. */
  constructor(path: string, translate: (error: unknown) => CopysetError) {
    this.#path = path;
    this.#translate = translate;
  }

  /**
   * Yields all entries at the time of the call. `written` is what this process last committed. If a record is missing
   * or outdated, the iteration rejects after the last batch, so the caller must not publish anything before that.
   */
  take(written: Meta): AsyncGenerator<readonly Entry[]> {
    return this.#inTurns(this.#pin(written), verifiedBatches, {});
  }

  /** With `writes`, no snapshot is held between pages, because the write-ahead log would grow for as long. */
  async *verify(writes: Transactions | undefined, options: CallOptions): AsyncGenerator<VerifiedSoFar> {
    const restores = writes?.restores;
    function* steps(pinned: Pinned): Generator<VerifiedSoFar> {
      if (writes !== undefined) pinned.database.exec('COMMIT');
      for (const step of verifyTables(pinned, writes)) {
        yield step;
        writes?.refuseFailed();
        if (writes?.restores !== restores) throw new CopysetError('busy', 'a restore interrupted the verification');
      }
    }
    yield* this.#inTurns(this.#pin(writes?.meta), steps, options);
  }

  close(): void {
    for (const database of this.#open) database.close();
    this.#open.clear();
  }

  #pin(written: Meta | undefined): Pinned {
    const database = openConnection(this.#path, { readOnly: true });
    this.#open.add(database);
    const release = () => {
      if (this.#open.delete(database)) database.close();
    };
    try {
      database.exec('BEGIN');
      checkSchema(database, this.#path); // The first read pins the state that the transaction sees.
      const meta = readMeta(database);
      if (written !== undefined && !isDeepStrictEqual(meta, written)) throw damage('has lost its newest changes');
      return { database, meta, [Symbol.dispose]: release };
    } catch (error) {
      release();
      throw this.#translate(error);
    }
  }

  async *#inTurns<T>(pinned: Pinned, read: (pinned: Pinned) => Iterable<T>, call: CallOptions): AsyncGenerator<T> {
    using _ = pinned;
    try {
      for (const step of read(pinned)) {
        yield step;
        await nextTurn();
        throwIfAborted(call.signal);
        if (!this.#open.has(pinned.database)) throw new CopysetError('closed', 'the store was closed');
      }
    } catch (error) {
      throwIfAborted(call.signal);
      throw this.#translate(error);
    }
  }
}

function* verifyTables(pinned: Pinned, writes: Transactions | undefined): Generator<VerifiedSoFar> {
  const meta = () => (writes ?? pinned).meta;
  const running = new RunningTally(pinned.database);
  using _ = writes?.inform(running);
  do yield { revision: meta().revision, records: running.tally.records };
  while (running.readPage());
  checkTally(running.tally, meta());
  const { revision, records } = meta();
  yield { revision, records };
  const reader = new SqliteReader(pinned.database);
  for (let after = meta().trimmedTo; after < revision; after = Math.max(after + changesPerTurn, meta().trimmedTo)) {
    reader.changes(after, Math.min(after + changesPerTurn, revision));
    yield { revision, records };
  }
}

function* verifiedBatches({ database, meta }: Pinned): Generator<readonly Entry[]> {
  const tally = { records: 0, digest: 0 };
  let from = emptyBytes;
  for (const batch of entryBatches(countedEntries(database, tally))) {
    checkKeyOrder(batch, { from });
    from = successor((batch.at(-1) as Entry).key);
    yield batch;
  }
  checkTally(tally, meta);
}

function checkTally(tally: Tally, meta: Meta): void {
  if (tally.records !== meta.records) throw damage(`has ${tally.records} records instead of ${meta.records}`);
  if (tally.digest !== meta.digest) throw damage('has outdated records');
}

function* countedEntries(database: DatabaseSync, tally: Tally): Generator<Entry> {
  for (const row of prepareRows(database, `${selectEntries} ORDER BY key`).iterate()) {
    const entry = entryOf(row);
    count(tally, row[0], 1);
    yield entry;
  }
}
