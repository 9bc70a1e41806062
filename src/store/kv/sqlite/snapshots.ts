/**
 * Reads the whole file, for the snapshots of the journals and for verification. The process that writes the file holds
 * no transaction between pages. The write-ahead log would grow for as long, and its checkpoint would hold the thread.
 */

import { statSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { Entry } from '../kv.ts';
import { damage, runVerification, type VerifiedSoFar } from '../single-copy.ts';
import { entryBatches } from '../staging.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { checkSchema, openConnection, readMeta, sqliteError } from './catalog-file.ts';
import { FormerRows } from './former-rows.ts';
import { Gaps } from './gaps.ts';
import { SqliteReader } from './reader.ts';
import type { Meta, Tally } from './rows.ts';
import { type RowChange, RunningTally } from './running-tally.ts';
import type { Transactions } from './transactions.ts';

const changesPerIteration = 64;
const maxWalGrowthBytes = 64 * MiB;

type Scan = {
  readonly database: DatabaseSync;
  /** The state when the scan began. */
  readonly meta: Meta;
  readonly restores: number | undefined;
  readonly running: RunningTally;
  readonly resources: DisposableStack;
};

/** Verifies a file without changing it, in one transaction. Rejects with `busy` if a server writes much meanwhile. */
export function verifyCatalogFile(path: string, options: VerifyOptions = {}): Promise<Verification> {
  const walBytes = () => statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0;
  async function* steps(): AsyncGenerator<VerifiedSoFar> {
    const maxBytes = walBytes() + maxWalGrowthBytes;
    for await (const step of new Snapshots(path, undefined, (error) => sqliteError(error, path)).verify(options)) {
      if (walBytes() > maxBytes)
        throw new CopysetError('busy', `a server is writing to ${path}; run \`copyset catalog verify\` instead`);
      yield step;
    }
  }
  return runVerification(steps(), options);
}

/** Each scan reads through a new connection, so SQLite's cache cannot hide damage from it. */
export class Snapshots {
  readonly #path: string;
  readonly #writes: Transactions | undefined;
  readonly #translate: (error: unknown) => CopysetError;
  readonly #open = new Set<DisposableStack>();

  /** `writes` are those of this process. `translate` receives every error of a read. */
  constructor(path: string, writes: Transactions | undefined, translate: (error: unknown) => CopysetError) {
    this.#path = path;
    this.#writes = writes;
    this.#translate = translate;
  }

  /**
   * Yields all entries at the time of the call. If a record is missing or outdated, the iteration rejects after the
   * last batch, so the caller must not publish anything before that.
   */
  take(): AsyncGenerator<readonly Entry[]> {
    const scan = this.#begin();
    const former = scan.resources.adopt(new FormerRows(this.#path), (rows) => rows.close());
    const follow = (changes: readonly RowChange[]) => {
      for (const { key, removed } of changes)
        if (removed !== undefined && removed.revision <= scan.meta.revision && !scan.running.hasPassed(key))
          former.add(removed);
    };
    scan.resources.use(this.#writes?.inform({ follow }));
    return this.#runInSlices(scan, this.#batches(scan, former), {});
  }

  async *verify(options: CallOptions): AsyncGenerator<VerifiedSoFar> {
    const scan = this.#begin();
    yield* this.#runInSlices(scan, this.#verifyTables(scan), options);
  }

  close(): void {
    for (const resources of this.#open) resources.dispose();
  }

  #begin(): Scan {
    const writes = this.#writes;
    const resources = new DisposableStack();
    const database = resources.use(openConnection(this.#path, { readOnly: true }));
    this.#open.add(resources);
    resources.defer(() => this.#open.delete(resources));
    try {
      if (writes === undefined) database.exec('BEGIN');
      checkSchema(database, this.#path);
      const meta = readMeta(database);
      if (writes !== undefined && !isDeepStrictEqual(meta, writes.meta)) throw damage('has lost its newest changes');
      const running = new RunningTally(database);
      resources.use(writes?.inform(running));
      return { database, meta, restores: writes?.restores, running, resources };
    } catch (error) {
      resources.dispose();
      throw this.#translate(error);
    }
  }

  /** Lets other work run after each step. A step without a result is undefined. */
  async *#runInSlices<T>(scan: Scan, steps: Iterable<T | undefined>, call: CallOptions): AsyncGenerator<T> {
    using _ = scan.resources;
    try {
      this.#refuseInterrupted(scan);
      for (const step of steps) {
        if (step !== undefined) yield step;
        await nextIteration();
        throwIfAborted(call.signal);
        this.#refuseInterrupted(scan);
      }
    } catch (error) {
      throwIfAborted(call.signal);
      throw this.#translate(error);
    }
  }

  #refuseInterrupted({ resources, restores }: Scan): void {
    if (resources.disposed) throw new CopysetError('closed', 'the store was closed');
    this.#writes?.refuseFailed();
    if (this.#writes?.restores !== restores)
      throw new CopysetError('busy', 'a restore interrupted a scan of the catalog');
  }

  *#batches(scan: Scan, former: FormerRows): Generator<readonly Entry[] | undefined> {
    const { running, meta } = scan;
    let records = 0;
    for (let { from } = running; from !== undefined; { from } = running) {
      const unchanged = running.readPage().filter(({ revision }) => revision <= meta.revision);
      if (unchanged.length === 0) yield undefined;
      for (const batch of entryBatches(former.mergedWith(unchanged, from, running.from))) {
        records += batch.length;
        yield batch;
      }
    }
    checkTally(running.tally, (this.#writes ?? scan).meta);
    if (records !== meta.records)
      throw new CopysetError('busy', `a snapshot has ${records} records instead of ${meta.records}`);
  }

  *#verifyTables(scan: Scan): Generator<VerifiedSoFar> {
    const meta = () => (this.#writes ?? scan).meta;
    const { running } = scan;
    while (running.from !== undefined) {
      yield { revision: meta().revision, records: running.tally.records };
      running.readPage();
    }
    checkTally(running.tally, meta());
    const { revision, records } = meta();
    yield { revision, records };
    const reader = new SqliteReader(scan.database, new Gaps());
    for (let after = meta().trimmedTo; after < revision; after = Math.max(after, meta().trimmedTo)) {
      after += reader.changes(after, Math.min(after + changesPerIteration, revision)).length;
      yield { revision, records };
    }
  }
}

function checkTally(tally: Tally, meta: Meta): void {
  if (tally.records !== meta.records) throw damage(`has ${tally.records} records instead of ${meta.records}`);
  if (tally.digest !== meta.digest) throw damage('has outdated records');
}
