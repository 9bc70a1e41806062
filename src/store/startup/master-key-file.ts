/** Finds, reads and changes the master key file. Unlike the root key, it is never copied to a volume. */
import { existsSync } from 'node:fs';
import { type FileHandle, link, open, readFile, realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { type MasterKeys, newMasterKeys, parseMasterKeys, printMasterKeys } from '../../base/encryption/master-keys.ts';
import { CopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { decodeTextFile } from '../../base/text/text-file.ts';

const fileName = 'master-key';

/**
 * The file of a store whose configuration names none. The nodes or sites of `copyset dev` share that of their parent.
 */
export function defaultMasterKeyFile(directory: string): string {
  const folder = dirname(resolve(directory));
  const shared = join(dirname(folder), fileName);
  return ['nodes', 'sites'].includes(basename(folder)) && existsSync(shared) ? shared : resolve(directory, fileName);
}

/** Creates the file that the nodes or sites of `copyset dev` share, unless there is one or another is configured. */
export async function createSharedMasterKey(store: {
  readonly directory: string;
  readonly masterKeyFile?: string | undefined;
}): Promise<void> {
  const path = join(store.directory, fileName);
  if (store.masterKeyFile === undefined && !existsSync(path)) await createMasterKeys(path);
}

export async function readMasterKeys(path: string): Promise<MasterKeys> {
  const bytes = await readFile(path).catch((cause: unknown) => Promise.reject(cannot('read', path, cause)));
  return parseMasterKeys(decodeTextFile(bytes, path), path);
}

/** Creates the file with a new key. Rejects with `already_exists` instead of replacing a file. */
export async function createMasterKeys(path: string): Promise<MasterKeys> {
  const keys = newMasterKeys(systemRandom);
  const exists = () => new CopysetError('already_exists', `${path} exists, and a master key is never replaced`);
  if (existsSync(path)) throw exists();
  // Only a creation that was interrupted can have left this file.
  await rm(`${path}.new`, { force: true });
  return writeThrough(
    path,
    async () => keys,
    (temporary) => link(temporary, path),
  );
}

/**
 * Replaces the file atomically. It keeps its owner and mode, so that a server that runs as another user can read it.
 */
export async function changeMasterKeys(given: string, change: (keys: MasterKeys) => MasterKeys): Promise<MasterKeys> {
  const path = await realpath(given).catch((cause: unknown) => Promise.reject(cannot('read', given, cause)));
  const prepare = async (file: FileHandle) => {
    const { uid, gid, mode } = await stat(path);
    await file.chown(uid, gid);
    await file.chmod(mode);
    return change(await readMasterKeys(path));
  };
  return writeThrough(path, prepare, (temporary) => rename(temporary, path));
}

/** The temporary file also serves as a lock, so that two commands cannot drop each other's keys. */
async function writeThrough(
  path: string,
  prepare: (file: FileHandle) => Promise<MasterKeys>,
  publish: (temporary: string) => Promise<void>,
): Promise<MasterKeys> {
  const temporary = `${path}.new`;
  await using file = await open(temporary, 'wx', 0o600).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'EEXIST') throw cannot('write', path, cause);
    const problem = `another command is changing ${path}, or was interrupted while it did`;
    throw new CopysetError('request.invalid', `${problem}. If none is running, delete ${temporary} and try again`, {
      cause,
    });
  });
  try {
    const keys = await prepare(file);
    await file.writeFile(printMasterKeys(keys));
    await file.sync();
    await publish(temporary);
    await using folder = await open(dirname(path));
    await folder.sync();
    return keys;
  } catch (cause) {
    throw cause instanceof CopysetError ? cause : cannot('write', path, cause);
  } finally {
    // After a rename, the name may already belong to another command.
    const [own, named] = [await file.stat(), await stat(temporary).catch(() => undefined)];
    if (named?.ino === own.ino) await rm(temporary);
  }
}

function cannot(verb: string, path: string, cause: unknown): CopysetError {
  const advice = verb === 'read' ? '. If it is lost, restore it from a copy' : '';
  const message = `cannot ${verb} the master key file ${path}: ${(cause as Error).message}${advice}`;
  return new CopysetError('request.invalid', message, { cause });
}
