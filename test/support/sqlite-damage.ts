/** Damages a catalog in SQLite in ways that SQLite does not notice, with or without a running server. */
import { DatabaseSync } from 'node:sqlite';
import { expect } from 'vitest';

/** Changes the last byte before the checksum, in each record whose key contains the text. */
export function damageRecords(path: string, text: string): void {
  const byte = "iif(substr(value, -5, 1) = x'01', x'03', x'01')";
  const value = `CAST(substr(value, 1, length(value) - 5) || ${byte} || substr(value, -4) AS BLOB)`;
  change(path, `UPDATE entries SET value = ${value}`, text);
}

/** Removes the records whose keys contain the text, as an outdated page would. */
export function loseRecords(path: string, text: string): void {
  change(path, 'DELETE FROM entries', text);
}

function change(path: string, statement: string, text: string): void {
  using database = new DatabaseSync(path, { timeout: 30_000 });
  const { changes } = database.prepare(`${statement} WHERE instr(key, CAST(? AS BLOB))`).run(text);
  expect(changes).toBeGreaterThan(0);
}
