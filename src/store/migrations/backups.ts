/**
 * Translates the backups of earlier releases while they are read. They are never rewritten, because they may be locked.
 * `level` is that in the header of a document, which is 1 for all stores up to level 6.
 */
import { equalBytes, hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { lowestFormatLevel } from '../../contracts/storage/format-level.ts';
import type { Put } from '../kv/kv.ts';
import { migrateRecord } from './records/steps.ts';

type SavedSnapshot = { readonly scope: 'store' | 'catalog'; readonly storeId: string };

/**
 * A repository had an owner before it had series, so the snapshots of each store form one, which has the store's id.
 * `formerLevel` is set for an old snapshot.
 */
export function migrateSnapshot<S extends SavedSnapshot>(level: number, snapshot: S): S & { formerLevel?: number } {
  if (level >= lowestFormatLevel) return snapshot;
  return { ...snapshot, formerLevel: level, ...(snapshot.scope === 'store' && { series: snapshot.storeId }) };
}

/** A record that has no value was deleted. */
type SavedRecord = { readonly key: Uint8Array; readonly value?: Uint8Array | undefined };

/**
 * Maps the buckets, versions and access keys of a segment. A record that is dropped becomes a deletion, because an
 * earlier segment may have it. Throws `bug` if a step moves a key, because a later deletion would miss the record.
 */
export function migrateSegment(level: number, records: readonly SavedRecord[]): readonly SavedRecord[] {
  if (level >= lowestFormatLevel) return records;
  return records.map(({ key, value }) => {
    const migrated = value && migrateRecord(level, { key, value });
    if (migrated !== undefined && !equalBytes(migrated.key, key))
      throw new CopysetError('bug', `a migration moves the record ${hex(key)} of a backup`);
    return migrated ?? { key };
  });
}

/** Maps records from a copy of the whole catalog, and leaves out those that are not needed any more. */
export async function* migrateCopy(level: number, records: AsyncIterable<Put>): AsyncGenerator<Put> {
  for await (const record of records) {
    const migrated = migrateRecord(level, record);
    if (migrated !== undefined) yield migrated;
  }
}

/** Up to level 11, all packs were in one folder. The key of a pack derives from its path, so they stay there. */
export function formerPackFile(id: string): string {
  return `packs/${id}`;
}

/** Returns the id of the pack, or undefined if the file is not one of that folder. */
export function formerPackOf(file: string): string | undefined {
  return /^packs\/([0-9a-f]{32})$/.exec(file)?.[1];
}
