/** Replaces the tables of an earlier release by today's, in one transaction. */
import pg from 'pg';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { asBuffer, emptyBytes, equalBytes, successor } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { firstCheckedLevel } from '../../../contracts/storage/format-level.ts';
import { withChecksum } from '../../kv/checksum.ts';
import type { Entry, RangeQuery, RangeResult, Revision } from '../../kv/kv.ts';
import { createTables, type Names, namesIn } from '../../kv/postgres/schema.ts';
import { postgresError, serverName, serverUrls } from '../../kv/postgres/session.ts';
import { type Conversion, changedMeanwhile, type UncheckedDatabase } from './database.ts';

const timeoutMs = 60_000;
const connectTimeoutMs = 5_000;
const recordsPerPage = 2_000;

/** Rejects with `kv.unreachable` if no server is a primary. */
export async function openUncheckedPostgres(url: string, schema: string): Promise<UncheckedDatabase> {
  let failure = new CopysetError('kv.unreachable', `${serverName(url)} has no primary of PostgreSQL`);
  for (const each of serverUrls(url)) {
    const database = new UncheckedPostgres(each, namesIn(schema));
    try {
      if (await database.connectToPrimary()) return database;
    } catch (error) {
      failure = postgresError(error, serverName(each));
    }
    await database[Symbol.asyncDispose]();
  }
  throw failure;
}

class UncheckedPostgres implements UncheckedDatabase {
  readonly hasBegun = false;
  readonly #client: pg.Client;
  readonly #server: string;
  readonly #names: Names;

  constructor(url: string, names: Names) {
    this.#server = serverName(url);
    this.#names = names;
    const timeouts = { connectionTimeoutMillis: connectTimeoutMs, query_timeout: timeoutMs };
    this.#client = new pg.Client({ connectionString: url, application_name: 'copyset', ...timeouts });
    // The next query reports a lost connection.
    this.#client.on('error', () => undefined);
  }

  async connectToPrimary(): Promise<boolean> {
    await this.#client.connect();
    // The transaction of a machine that has lost its power must not keep the tables from the other nodes.
    await this.#query(`SET idle_in_transaction_session_timeout = ${timeoutMs}; SET synchronous_commit = on`, [], {});
    const [row] = await this.#query<{ is_standby: boolean }>('SELECT pg_is_in_recovery() AS is_standby', [], {});
    return row?.is_standby === false;
  }

  async range(query: RangeQuery, call: CallOptions = {}): Promise<RangeResult> {
    const entries = await this.#read(this.#names.entries, { ...query, limit: query.limit + 1 }, call);
    // The head is read last, so that it also shows whether these were still rows without checksums.
    const { revision } = await this.#readHead(call);
    return { entries: entries.slice(0, query.limit), more: entries.length > query.limit, revision };
  }

  async addChecksums(conversion: Conversion): Promise<void> {
    const { schema, entries, log, head, varint, commitBatch } = this.#names;
    const former = `${schema}.unchecked_entries`;
    const run = (text: string, values: unknown[] = []) => this.#query(text, values, conversion);
    await run(`BEGIN; LOCK TABLE ${head}`);
    const { revision, incarnation } = await this.#readHead(conversion);
    if (revision !== conversion.revision) throw changedMeanwhile();
    await run(`ALTER TABLE ${entries} RENAME TO unchecked_entries; DROP TABLE ${log}, ${head};
               DROP PROCEDURE IF EXISTS ${commitBatch}; DROP FUNCTION IF EXISTS ${varint}`);
    await run(createTables(this.#names));
    await this.#copyRows(former, conversion);
    await run(`DROP TABLE ${former}`);
    await run(
      `UPDATE ${head} SET incarnation = $1, revision = $2, trimmed_to = $2, deleted_to = $2, deleted_to_copy = $2,
         checksum = 2 * $2::bigint, revision_sum = (SELECT coalesce(sum(revision), 0) FROM ${entries})`,
      [incarnation, revision],
    );
    await run('COMMIT');
  }

  /** An open transaction is rolled back. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client.end();
  }

  async #copyRows(former: string, { mark, onProgress, signal }: Conversion): Promise<void> {
    const insert = `INSERT INTO ${this.#names.entries} SELECT key, value, revision, revision
                    FROM unnest($1::bytea[], $2::bytea[], $3::bigint[]) AS page (key, value, revision)`;
    const stored = ({ key, value }: Entry) =>
      withChecksum(key, mark !== undefined && equalBytes(key, mark.key) ? mark.value : value);
    for (let [from, done] = [emptyBytes, 0]; ;) {
      const page = await this.#read(former, { from, limit: recordsPerPage }, { signal });
      const last = page.at(-1);
      if (last === undefined) return;
      const columns = [page.map(({ key }) => key), page.map(stored), page.map(({ revision }) => revision)];
      await this.#query(insert, columns, { signal });
      from = successor(last.key);
      done += page.length;
      onProgress?.(done);
    }
  }

  async #readHead(call: CallOptions): Promise<{ readonly revision: Revision; readonly incarnation: string }> {
    const text = `SELECT format, revision, incarnation FROM ${this.#names.head}`;
    const [row] = await this.#query<{ format: number; revision: string; incarnation: string }>(text, [], call);
    if (row === undefined || row.format >= firstCheckedLevel) throw changedMeanwhile();
    return { revision: Number(row.revision), incarnation: row.incarnation };
  }

  async #read(table: string, { from, to, limit }: RangeQuery, call: CallOptions): Promise<Entry[]> {
    const rows = await this.#query<{ key: Buffer; value: Buffer; revision: string }>(
      `SELECT key, value, revision FROM ${table}
       WHERE key >= $1 AND ($2::bytea IS NULL OR key < $2) ORDER BY key LIMIT $3`,
      [asBuffer(from), to && asBuffer(to), limit],
      call,
    );
    return rows.map(({ key, value, revision }) => ({ key, value, revision: Number(revision) }));
  }

  async #query<Row extends pg.QueryResultRow>(
    text: string,
    values: unknown[],
    { signal }: CallOptions,
  ): Promise<Row[]> {
    const running = this.#client.query<Row>(text, values).catch((error: unknown) => {
      throw postgresError(error, this.#server);
    });
    return (await raceAbort(running, signal)).rows;
  }
}
