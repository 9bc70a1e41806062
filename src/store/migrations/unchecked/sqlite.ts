/** Reads the SQLite files without checksums. Only a development site needs a conversion, because it has no journals. */
import { existsSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { emptyBytes, equalBytes } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { copyCatalog } from '../../catalog/copy-catalog.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Entry, RangeQuery, RangeResult } from '../../kv/kv.ts';
import { openConnection, scalar, translated } from '../../kv/sqlite/catalog-file.ts';
import { openSqliteKv } from '../../kv/sqlite/sqlite-kv.ts';
import type { Conversion, UncheckedDatabase } from './database.ts';

/** Returns the revision of the last commit, or 0 if the file is missing, damaged or has today's layout. */
export function uncheckedRevisionOf(path: string): number {
  if (!existsSync(path)) return 0;
  const newest = "SELECT max(value, coalesce((SELECT max(revision) FROM log), 0)) FROM meta WHERE name = 'trimmed_to'";
  try {
    using database = openConnection(path, { readOnly: true });
    return Number(translated(path, () => scalar(database, newest)) ?? 0);
  } catch (error) {
    if (isCopysetError(error, 'catalog.damaged')) return 0;
    throw error;
  }
}

/** Returns undefined if the file is missing or has today's layout. The caller must have locked its directory. */
export function findUncheckedSqlite(path: string): UncheckedDatabase | undefined {
  if (!existsSync(path)) return undefined;
  const database = openConnection(path, { readOnly: false });
  const close = () => void (database.isOpen && database.close());
  const namedRows = "SELECT count(*) FROM pragma_table_info('meta') WHERE name = 'name'";
  if (translated(path, () => scalar(database, namedRows)) === 0) {
    close();
    return undefined;
  }
  const select = database.prepare(
    'SELECT * FROM entries WHERE key >= $from AND ($to IS NULL OR key < $to) ORDER BY key LIMIT $limit',
  );
  const range = async ({ from, to, limit }: RangeQuery): Promise<RangeResult> => {
    // SQLite takes an empty array for NULL, and no key is less than one zero byte.
    const bounds = { from: equalBytes(from, emptyBytes) ? Uint8Array.of(0) : from, to: to ?? null };
    const rows = translated(path, () => select.all({ ...bounds, limit: limit + 1 })) as unknown as Entry[];
    return { entries: rows.slice(0, limit), more: rows.length > limit, revision: 0 };
  };
  const addChecksums = async ({ mark, signal }: Conversion) => {
    const kv = await openSqliteKv({ path: `${path}.new`, random: systemRandom, synchronous: 'full' });
    try {
      await copyCatalog({ range }, kv, { signal });
      if (mark !== undefined) await kv.commit({ put: [mark] }, { signal });
    } finally {
      await kv.close();
    }
    // Closing a database empties and removes its write-ahead log, so one file is all that needs to be replaced.
    close();
    const disk = openOsDisk(dirname(path));
    await disk.rename(`${basename(path)}.new`, basename(path));
    await disk.syncDirectory('');
  };
  return { hasBegun: false, range, addChecksums, [Symbol.asyncDispose]: async () => close() };
}
