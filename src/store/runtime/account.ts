/** Connects the account of a server to the files that hold its root key. */

import type { AccessKey } from '../access/credentials.ts';
import { ServerAccount } from '../access/credentials.ts';
import { accountIdOfStore } from '../catalog/records/store-entry.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { replaceRootKey, saveNextRootKey } from '../startup/directory/root-key.ts';
import type { OpenStore } from '../startup/prepare-store.ts';
import type { StoreOptions } from './open-store.ts';

type Dependencies = Pick<OpenStore, 'key' | 'store'>;
type Settings = Pick<StoreOptions, 'directory' | 'catalog' | 'rootKey' | 'rootKeyDirectory'>;

export function openAccount({ key, store }: Dependencies, options: Settings): ServerAccount {
  const account = { key, accountId: accountIdOfStore(store) };
  const path = rootKeyDirectoryOf(options);
  return new ServerAccount(account, path === undefined ? undefined : (next) => replaceRootKey(openOsDisk(path), next));
}

/** Returns the function that stores the root key for the next start, if the server may replace that key. */
export function rootKeySaver(options: Settings) {
  const path = rootKeyDirectoryOf(options);
  return path === undefined ? undefined : (next: AccessKey | undefined) => saveNextRootKey(openOsDisk(path), next);
}

/** Returns undefined if the root key is in the configuration, where only the operator can replace it. */
function rootKeyDirectoryOf({ rootKey, rootKeyDirectory, directory }: Settings): string | undefined {
  return rootKey === undefined ? directory : rootKeyDirectory;
}
