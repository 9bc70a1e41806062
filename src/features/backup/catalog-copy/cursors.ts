/**
 * Each copy of the catalog leaves a cursor in the change log for its next increment. After its volume was replaced,
 * that cursor would make the log grow for two days, until it counts as abandoned.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { rangeOf } from '../../../store/catalog/codec.ts';
import { cursorCodec } from '../../../store/catalog/positions.ts';
import { scanRecords, unchanged } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';

const commonPrefix = 'catalog copy ';

export function cursorPrefixOf(holder: VolumeId): string {
  return `${commonPrefix}${holder}: `;
}

/** Removes the cursors of volumes that no longer hold a copy. An outdated list of holders costs at most a new base. */
export async function removeFormerCursors(
  kv: Kv,
  holders: () => readonly { readonly id: VolumeId }[],
  call: CallOptions,
): Promise<void> {
  for await (const cursor of scanRecords(kv, cursorCodec, rangeOf('cursor', utf8(commonPrefix)), call)) {
    const isNeeded = holders().some(({ id }) => Buffer.from(cursor.key).includes(cursorPrefixOf(id)));
    if (!isNeeded) await kv.commit({ expect: [unchanged(cursor)], delete: [cursor.key] }, call);
  }
}
