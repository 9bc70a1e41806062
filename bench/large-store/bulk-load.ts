/**
 * Adds new records to a catalog in PostgreSQL that no server uses. The driver inserts row by row, which takes half an
 * hour for thirty million. The first collection verifies the result, as it does for any catalog.
 */
import pg from 'pg';
import { mapBounded } from '../../src/base/async/promises.ts';
import { withChecksum } from '../../src/store/kv/checksum.ts';
import type { Put } from '../../src/store/kv/kv.ts';
import { namesIn } from '../../src/store/kv/postgres/schema.ts';

const rowsPerStatement = 5_000;
const { entries, head } = namesIn('copyset');

/** The records get the first revision, so the log must have been trimmed beyond it. */
const statement = `
  WITH added AS (INSERT INTO ${entries} SELECT unnest($1::bytea[]), unnest($2::bytea[]), 1, 1)
  UPDATE ${head} SET revision_sum = revision_sum + cardinality($1)`;

export async function bulkLoad(url: string, count: number, putOf: (number: number) => Put, signal: AbortSignal) {
  const pool = new pg.Pool({ connectionString: url, options: '-c synchronous_commit=off' });
  const insertFrom = async (first: number) => {
    signal.throwIfAborted();
    const puts = Array.from({ length: Math.min(rowsPerStatement, count - first) }, (_, at) => putOf(first + at));
    await pool.query(statement, [puts.map(({ key }) => key), puts.map(({ key, value }) => withChecksum(key, value))]);
  };
  try {
    const starts = Array.from({ length: Math.ceil(count / rowsPerStatement) }, (_, at) => at * rowsPerStatement);
    await mapBounded(starts, 2, insertFrom);
  } finally {
    await pool.end();
  }
}
