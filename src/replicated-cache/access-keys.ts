/** Finds the access keys for the replicated cache. They come from the store in the same directory or catalog. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { KeyStore } from '../access/credentials.ts';
import { readDataKey } from '../access/data-key.ts';
import { findKeyChain } from '../catalog/access-keys.ts';
import { accountIdOfStore, storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { readRecord } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { openConnection } from '../kv/sqlite/catalog-file.ts';
import { SqliteReader } from '../kv/sqlite/reader.ts';
import { openCatalogAt } from '../storage/catalog/catalog-url.ts';
import { databasePath } from '../storage/catalog/database.ts';

export type AccessKeys = KeyStore & {
  readonly accountId: string;
  /** Decrypts the secrets of the keys. */
  readonly dataKey: Uint8Array | undefined;
  close(): Promise<void>;
};

type Reader = Pick<Kv, 'get' | 'close'>;

type AccessKeysOptions = {
  readonly directory: string;
  readonly catalog: string | undefined;
  readonly rootSecret: string;
};

/** Opens the store's access keys. If there is no store, only the root key can be used. */
export async function openAccessKeys({ directory, catalog, rootSecret }: AccessKeysOptions): Promise<AccessKeys> {
  const kv = catalog === undefined ? openLocal(databasePath(join(directory, 'catalog'))) : await openCatalogAt(catalog);
  const store = kv && (await readRecord(kv, storeCodec, storeKey));
  return {
    accountId: store === undefined ? '0'.repeat(12) : accountIdOfStore(store.record),
    dataKey: kv && (await readDataKey(kv, rootSecret)),
    findKeyChain: async (id, options) => (kv === undefined ? [] : await findKeyChain(kv, id, options)),
    close: async () => await kv?.close(),
  };
}

/** Opens the SQLite catalog read-only, because the store's server may be using it at the same time. */
function openLocal(path: string): Reader | undefined {
  if (!existsSync(path)) return undefined;
  const reader = new SqliteReader(openConnection(path, { readOnly: true }));
  return { get: async (key) => reader.get(key), close: async () => reader.close() };
}
