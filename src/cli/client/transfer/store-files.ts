/**
 * Recognizes the data directory and the volumes of a store, so that no transfer deletes or replaces their files.
 * `copyset dev` creates its store below the current directory, where `mv -r .` or `sync --delete` could otherwise
 * destroy it.
 */
import { lstat, realpath } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';

export async function isStoreDirectory(path: string): Promise<boolean> {
  const has = async (name: string) => (await lstat(join(path, name)).catch(() => undefined)) !== undefined;
  return (await has('lock')) && ((await has('store.json')) || (await has('identity.json')));
}

/** Throws if a directory, which need not exist, belongs to a store or lies anywhere below one. */
export async function refuseStoreFiles(directory: string): Promise<void> {
  for (let path = await nearestRealPath(directory); ; path = dirname(path)) {
    if (await isStoreDirectory(path)) throw holdsStore(path, 'choose a directory outside of it');
    if (path === dirname(path)) return;
  }
}

export function holdsStore(path: string, advice: string): CopysetError {
  const problem = `${path} holds the data of a Copyset store, so nothing in it is deleted or replaced`;
  return new CopysetError('request.invalid', `${problem}; ${advice}`);
}

function nearestRealPath(path: string): Promise<string> {
  return realpath(path).catch(() => nearestRealPath(dirname(resolve(path))));
}
