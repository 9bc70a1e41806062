/**
 * Changes the version at the beginning of a catalog record and commits it with the product's own code, while no server
 * uses the store.
 */

import { expect } from 'vitest';
import { keyPrefixes, type RecordKind, rangeOf } from '../../../src/store/catalog/codec.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';

const newer = 99;

/** Changes the first record of a kind. The returned function checks that the record is still the same. */
export async function raiseRecord(store: string, kind: RecordKind): Promise<() => Promise<void>> {
  const { from, to } = rangeOf(kind);
  const read = async (kv: Kv) => (await kv.range({ from, to, limit: 1 })).entries[0];
  const raised = await withCatalog(store, async (kv) => {
    const entry = await read(kv);
    if (entry === undefined) throw new Error(`there is no record ${keyPrefixes[kind]}`);
    const value = Uint8Array.of(newer, ...entry.value.subarray(1));
    await kv.commit({ put: [{ key: entry.key, value }] });
    return { key: entry.key, value };
  });
  return async () => {
    expect(await withCatalog(store, read)).toMatchObject(raised);
  };
}
