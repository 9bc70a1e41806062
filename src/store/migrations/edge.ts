/**
 * Migrates the directory of an edge. Its token, pins, list of members and blocks have never changed. Its catalog only
 * mirrors the upstream's, so an empty one replaces it, and the edge scans its buckets again.
 */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { emptyBytes } from '../../base/bytes.ts';
import { keyOf, textKey } from '../catalog/codec.ts';
import type { Disk } from '../disk/disk.ts';
import type { Kv } from '../kv/kv.ts';
import { Fields } from './records/tags.ts';

const oldName = 'catalog.sqlite';
const newName = 'catalog.sqlite.new';
const sideFiles = ['-wal', '-shm', '-journal'];
const stateKey = keyOf('edge', textKey('v'));
const stateTags = { position: 2, buckets: 6, dropped: 7 };
const checksumBytes = 4;

/**
 * Keeps the addresses that the edge has learned, because those in its token may all be gone by now. `openCatalog`
 * creates a catalog at a path. The caller records the new level afterwards; until then, this can be repeated.
 */
export async function migrateEdge(home: Disk, openCatalog: (path: string) => Promise<Kv>): Promise<void> {
  const state = (await home.stat(oldName)) && readState(join(home.root, oldName));
  for (const ending of ['', ...sideFiles]) await home.remove(newName + ending);
  const kv = await openCatalog(join(home.root, newName));
  try {
    if (state !== undefined) await kv.commit({ put: [{ key: stateKey, value: state }] });
  } finally {
    await kv.close();
  }
  for (const ending of sideFiles) await home.remove(oldName + ending);
  await home.rename(newName, oldName);
  await home.syncDirectory('');
}

/** Returns the state without its position and its buckets, or undefined if it is missing or damaged. */
function readState(path: string): Uint8Array | undefined {
  try {
    using database = new DatabaseSync(path);
    const value = database.prepare('SELECT value FROM entries WHERE key = ?').get(stateKey)?.value;
    if (!(value instanceof Uint8Array)) return undefined;
    // Checksums came with level 11, when `meta` lost its column of names.
    const hasChecksum =
      database.prepare("SELECT 1 FROM pragma_table_info('meta') WHERE name = 'name'").get() === undefined;
    const fields = new Fields(hasChecksum ? value.subarray(0, -checksumBytes) : value);
    fields.delete(stateTags.position);
    for (const tag of [stateTags.buckets, stateTags.dropped]) fields.set(tag, emptyBytes);
    return fields.encode();
  } catch {
    // An edge discards a damaged catalog at any other start, too, and then calls the addresses in its token.
    return undefined;
  }
}
