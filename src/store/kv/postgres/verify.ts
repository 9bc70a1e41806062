/**
 * Verifies all records, their index and the change log. PostgreSQL takes a zeroed page for an empty one, so `head` has
 * the sum of the revisions of all records, which a missing or outdated record no longer adds up to.
 *
 * One snapshot for the whole pass would keep every version of `head` alive, and slow down all requests. Each page is
 * therefore read on its own, and the log supplies the revisions of records that were replaced before their page.
 */
import { compareBytes, emptyBytes, successor } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Entry, RangeResult, Revision } from '../kv.ts';
import { damage, type VerifiedSoFar } from '../single-copy.ts';
import { damagedIndex, type RangeRow, type Reader, rangeOf, rangeStatement, readHead, readLog } from './rows.ts';
import type { Names } from './schema.ts';

const pageRows = 500;

/** All pages must come from one server. */
type Source = { readonly session: Reader; readonly names: Names };

export async function* verifyTables(source: Source): AsyncGenerator<VerifiedSoFar> {
  const { revision, trimmedTo, revisionSum } = await readHead(source.session, source.names);
  let [records, sum, after] = [0, 0n, revision];
  yield { revision, records };
  for (let from: Uint8Array | undefined = emptyBytes; from !== undefined;) {
    const page = await readPage(source, from);
    const replaced = await readReplaced(source, from, after, page.revision);
    for (const each of [...page.entries.map((entry) => entry.revision), ...replaced])
      if (each <= revision) sum += BigInt(each);
    records += page.entries.length;
    after = page.revision;
    from = page.more ? successor((page.entries.at(-1) as Entry).key) : undefined;
    yield { revision, records };
  }
  if (sum !== revisionSum)
    throw damage(`has missing or outdated records; first try REINDEX TABLE ${source.names.entries} in PostgreSQL`);
  for (let verified = trimmedTo; verified < revision;) {
    verified = await verifyLogPage(source, verified);
    yield { revision, records };
  }
}

/**
 * The index has its own copies of the keys, which a scan without an upper bound does not compare. Each key is therefore
 * looked up, and must also be reached by a bounded scan from the previous key.
 */
async function readPage({ session, names }: Source, from: Uint8Array): Promise<RangeResult> {
  const query = { from, limit: pageRows };
  const range = rangeStatement(names, query);
  const rows = await session.read<RangeRow & Record<'indexed' | 'reached', string | null>>({
    ...range,
    name: 'verify',
    text: `SELECT head, key, value, revision,
           (SELECT revision FROM ${names.entries} WHERE key = page.key LIMIT 1) AS indexed, (
             SELECT revision FROM ${names.entries} WHERE key >= coalesce(previous, $1) AND key <= page.key
             ORDER BY key OFFSET (previous IS NOT NULL)::int LIMIT 1
           ) AS reached
           FROM (SELECT *, lag(key) OVER (ORDER BY key) AS previous FROM (${range.text}) AS scanned) AS page
           ORDER BY page.key`,
  });
  const page = rangeOf(names, rows, query);
  if (rows.some((row) => row.indexed !== row.revision || row.reached !== row.revision)) throw damagedIndex(names);
  return page;
}

/** Returns the former revisions of the keys from `from` on that changed after `after`, up to `upTo`. */
async function readReplaced(source: Source, from: Uint8Array, after: Revision, upTo: Revision): Promise<Revision[]> {
  const revisions: Revision[] = [];
  for (let at = after; at < upTo;) {
    const logged = await readLog(source.session, source.names, at, Math.min(pageRows, upTo - at)).catch(retryIfTrimmed);
    if (logged.length === 0) throw damage('has lost its newest changes');
    at += logged.length;
    for (const { change, replaced } of logged) {
      const keys = [...change.puts.map(({ key }) => key), ...change.deletes];
      for (const [place, key] of keys.entries())
        if (compareBytes(key, from) >= 0) revisions.push(Number(replaced[place]));
    }
  }
  return revisions;
}

function retryIfTrimmed(cause: unknown): never {
  if (!isCopysetError(cause, 'kv.compacted')) throw cause;
  throw new CopysetError('busy', 'the change log was trimmed while the catalog was verified; try again', { cause });
}

/** Returns the revision after which the next page starts. */
async function verifyLogPage({ session, names }: Source, after: Revision): Promise<Revision> {
  try {
    return after + Math.max(1, (await readLog(session, names, after, pageRows)).length);
  } catch (error) {
    if (!isCopysetError(error, 'kv.compacted')) throw error;
    return (await readHead(session, names)).trimmedTo;
  }
}
