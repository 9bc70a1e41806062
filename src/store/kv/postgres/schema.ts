/** The tables and procedures of the catalog, and their creation. See docs/formats/catalog-postgres.md. */
import pg from 'pg';
import { CopysetError } from '../../../base/errors.ts';
import { firstFormatLevel, requireFormatLevel } from '../../../base/format-level.ts';

/** The quoted names of the schema and of everything in it. */
export type Names = ReturnType<typeof namesIn>;

export function namesIn(name: string) {
  const schema = pg.escapeIdentifier(name);
  return {
    schema,
    entries: `${schema}.entries`,
    log: `${schema}.log`,
    head: `${schema}.head`,
    settled: `${schema}.settled`,
    varint: `${schema}.varint`,
    // A changed procedure needs a new name, because programs of two versions can share the database.
    commitBatch: `${schema}.commit_batch_v1`,
  };
}

/** An SQL expression for the timeline of a primary, which changes with every promotion. */
export const currentTimeline = 'substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)';

/** An SQL expression that tells running servers apart: the time of the start, in microseconds. */
export const currentInstance = 'extract(epoch FROM pg_postmaster_start_time())::text';

/** The SQLSTATEs which mean that another process created the same objects concurrently. */
const alreadyCreated: readonly string[] = ['23505', '42P06', '42P07', '42710', '42723'];

/**
 * Creates whatever the database lacks. Any number of processes can do this at the same time. No step changes an
 * existing table, because the lock for that would have to wait for all readers, and would block all commits meanwhile.
 */
export async function prepareSchema(client: pg.Client, names: Names): Promise<void> {
  const ensure = async (lookup: 'to_regclass' | 'to_regproc', name: string, statements: string) => {
    const { rows } = await client.query(`SELECT ${lookup}(${pg.escapeLiteral(name)}) IS NULL AS missing`);
    try {
      // PostgreSQL runs statements that are sent together as one transaction.
      if (rows[0].missing) await client.query(statements);
    } catch (error) {
      if (!(error instanceof pg.DatabaseError && alreadyCreated.includes(error.code ?? ''))) throw error;
    }
  };
  await ensure('to_regclass', names.head, createTables(names));
  await checkFormat(client, names);
  await ensure('to_regproc', names.commitBatch, `${createVarint(names)}; ${createCommitBatch(names)}`);
  await ensure('to_regclass', names.settled, createSettled(names));
}

async function checkFormat(client: pg.Client, { schema, head }: Names): Promise<void> {
  const [row] = (await client.query<{ format: number }>(`SELECT format FROM ${head}`)).rows;
  if (row === undefined) throw new CopysetError('catalog.damaged', `${head} is empty`);
  requireFormatLevel(row.format, `The schema ${schema} in PostgreSQL`, 'store');
}

/** The low fill factor of `head` leaves room to update its row within the same page. */
function createTables({ schema, entries, log, head }: Names): string {
  return `
    CREATE SCHEMA IF NOT EXISTS ${schema};
    CREATE TABLE ${entries} (key bytea PRIMARY KEY, value bytea NOT NULL, revision bigint NOT NULL);
    CREATE TABLE ${log} (revision bigint PRIMARY KEY, change bytea NOT NULL);
    CREATE TABLE ${head} (
      id int PRIMARY KEY CHECK (id = 1),
      format int NOT NULL,
      revision bigint NOT NULL,
      trimmed_to bigint NOT NULL,
      incarnation text NOT NULL,
      connects bigint NOT NULL
    ) WITH (fillfactor = 10);
    INSERT INTO ${head} VALUES (1, ${firstFormatLevel}, 0, 0, gen_random_uuid()::text, 0)`;
}

/** The table has one row; see failover-wait.ts. */
function createSettled({ settled }: Names): string {
  return `CREATE TABLE ${settled} (timeline text PRIMARY KEY); INSERT INTO ${settled} VALUES (${currentTimeline})`;
}

/** The function encodes a number as `ByteWriter.varint` does. */
function createVarint({ varint }: Names): string {
  return `
    CREATE FUNCTION ${varint}(n bigint) RETURNS bytea LANGUAGE plpgsql IMMUTABLE AS $$
    DECLARE bytes bytea := '';
    BEGIN
      WHILE n >= 128 LOOP
        bytes := bytes || set_byte('0', 0, (n & 127 | 128)::int);
        n := n >> 7;
      END LOOP;
      RETURN bytes || set_byte('0', 0, n::int);
    END $$`;
}

/**
 * The procedure does what `evaluate` does for the embedded drivers, and writes the log in the format of
 * `encodeChanges`. commit-batch.ts describes its arguments and results.
 */
function createCommitBatch({ commitBatch, entries, log, head, varint }: Names): string {
  const block = (bytes: string) => `${varint}(length(${bytes})) || ${bytes}`;
  const body = `
    DECLARE
      newest bigint; first_step int := 1; last_step int; failed int;
      holds boolean; known boolean[] := array_fill(NULL::boolean, ARRAY[cardinality(kinds)]);
      puts int; deletes int; blocks bytea; changes bytea[] := '{}';
    BEGIN
      -- Waiters get an advisory lock in the order of their arrival, which is not true of a row lock.
      PERFORM pg_advisory_xact_lock(${pg.escapeLiteral(head)}::regclass::bigint);
      SELECT revision INTO STRICT newest FROM ${head} WHERE id = 1 FOR UPDATE;
      results := '{}';
      FOREACH last_step IN ARRAY ends LOOP
        failed := NULL; puts := 0; deletes := 0; blocks := '';
        FOR i IN first_step .. last_step LOOP
          IF kinds[i] = 'put' THEN
            INSERT INTO ${entries} (key, value, revision) VALUES (keys[i], operands[i], newest + 1)
              ON CONFLICT (key) DO UPDATE SET value = excluded.value, revision = excluded.revision;
            puts := puts + 1;
            blocks := blocks || (${block('keys[i]')} || ${block('operands[i]')});
          ELSIF kinds[i] = 'delete' THEN
            DELETE FROM ${entries} WHERE key = keys[i];
            CONTINUE WHEN NOT FOUND;
            deletes := deletes + 1;
            blocks := blocks || (${block('keys[i]')});
          ELSE
            holds := known[originals[i]];
            IF holds IS NULL THEN
              IF kinds[i] = 'empty-range' THEN
                PERFORM FROM ${entries} WHERE key >= keys[i] AND key < operands[i] ORDER BY key LIMIT 1;
                holds := NOT FOUND;
              ELSIF kinds[i] = 'absent' THEN
                PERFORM FROM ${entries} WHERE key = keys[i];
                holds := NOT FOUND;
              ELSE
                PERFORM FROM ${entries} WHERE key = keys[i] AND value = operands[i];
                holds := FOUND;
              END IF;
              known[originals[i]] := holds;
            END IF;
            IF NOT holds THEN failed := i - first_step; EXIT; END IF;
          END IF;
        END LOOP;
        IF puts + deletes > 0 THEN
          newest := newest + 1;
          changes := changes || (${varint}(1) || ${varint}(newest) || ${varint}(puts) || ${varint}(deletes) || blocks);
        END IF;
        results := results || coalesce(-1 - failed, newest);
        first_step := last_step + 1;
      END LOOP;
      WITH logged AS (
        INSERT INTO ${log} (revision, change)
        SELECT newest - cardinality(changes) + n, change FROM unnest(changes) WITH ORDINALITY AS each (change, n)
      ) UPDATE ${head} SET revision = newest WHERE id = 1;
      COMMIT;
    END`;
  return `
    CREATE PROCEDURE ${commitBatch}(
      ends int[], kinds text[], keys bytea[], operands bytea[], originals int[], OUT results bigint[]
    ) LANGUAGE plpgsql AS ${pg.escapeLiteral(body)}`;
}
