/**
 * Keeps the files of a store with their owner when root runs a command.
 *
 * A store belongs to one OS user, usually the user of its service. Files that root creates in the store would prevent
 * the service from starting. Commands that write to a stopped store therefore switch to the owner, and a server refuses
 * to run as a different user.
 */

import { access, chown, constants, mkdir, readdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { refuseUnexpandedPath } from '../../../contracts/options/unexpanded.ts';
import { makeDirectory } from './make-directory.ts';

export type FileOwner = { readonly uid: number; readonly gid: number };

/** Returns the owner of the store if this process runs as root and the owner is a different user. */
export async function fileOwnerBelowRoot(directory: string): Promise<FileOwner | undefined> {
  if (process.geteuid?.() !== 0) return undefined;
  const found = await stat(join(directory, 'store.json')).catch(() => undefined); // The store may not exist yet.
  return found?.uid === 0 ? undefined : found;
}

/** If this process runs as root, permanently switches it to the user who owns the store. */
export async function becomeFileOwner(directory: string): Promise<void> {
  const owner = await fileOwnerBelowRoot(directory);
  if (owner === undefined) return;
  process.setgroups?.([owner.gid]);
  process.setgid?.(owner.gid);
  process.setuid?.(owner.uid);
  for (const path of [import.meta.filename, directory]) {
    if (await isAccessible(path, constants.R_OK)) continue;
    const message = `${directory} belongs to user ${owner.uid}, who must do this but may not read ${path}`;
    throw new CopysetError('request.invalid', `${message}; allow that, and try again`);
  }
}

/** Lets root create files as `owner` until the result is disposed. It does nothing without an owner. */
export function actAs(owner: FileOwner | undefined): Disposable | undefined {
  if (owner === undefined) return undefined;
  const group = process.getegid?.() ?? 0;
  process.setegid?.(owner.gid);
  process.seteuid?.(owner.uid);
  return {
    [Symbol.dispose]: () => {
      process.seteuid?.(0);
      process.setegid?.(group);
    },
  };
}

/** Creates the directory if it is missing. If there is an owner, root gives it to that user. */
export async function makeDirectoryFor(path: string, owner: FileOwner | undefined): Promise<void> {
  refuseUnexpandedPath(path);
  // `makeDirectory` would create parents that only root can enter.
  if (owner !== undefined) await mkdir(dirname(path), { recursive: true, mode: 0o755 });
  await makeDirectory(path);
  if (owner !== undefined) await chown(path, owner.uid, owner.gid);
}

/** Throws if this process would leave files that the owner cannot open, or if another user has left such files. */
export async function refuseOtherFileOwner(directory: string): Promise<void> {
  const owner = await fileOwnerBelowRoot(directory);
  if (owner !== undefined) {
    throw new CopysetError(
      'request.invalid',
      `${directory} belongs to user ${owner.uid}, who could not open the files that root would create in it; ` +
        `start the service, or put ${cmd`sudo -u '#${owner.uid}'`} before this command`,
    );
  }
  // A failed listing can be ignored, because the loop also checks the catalog directory itself.
  const catalog = await readdir(join(directory, 'catalog')).catch(() => []);
  for (const name of ['store.json', 'lock', 'catalog', ...catalog.map((each) => `catalog/${each}`)]) {
    const path = join(directory, name);
    const found = await stat(path).catch(() => undefined);
    if (found === undefined || found.uid === process.geteuid?.()) continue;
    if (await isAccessible(path, constants.R_OK | constants.W_OK)) continue;
    throw new CopysetError(
      'request.invalid',
      `${path} belongs to user ${found.uid}, so this user cannot write to it; run the server as that user, or run ` +
        `${cmd`sudo chown -R ${process.geteuid?.() ?? 'USER'}:${process.getegid?.() ?? 'GROUP'}`} on ${directory} ` +
        'and on the volumes',
    );
  }
}

function isAccessible(path: string, mode: number): Promise<boolean> {
  return access(path, mode).then(
    () => true,
    () => false,
  );
}
