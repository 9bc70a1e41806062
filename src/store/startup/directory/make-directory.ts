/** Creates directories so that they survive a power failure: the entry in the parent directory must be synced, too. */
import { access, constants, mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { refuseUnexpandedPath } from '../../../contracts/options/unexpanded.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';

/** Creates the directory and its missing parents with mode 0700. All of them are durable afterwards. */
export async function makeDirectory(path: string): Promise<void> {
  refuseUnexpandedPath(path);
  const topmost = await make(path);
  // If the directory already existed and its parent is unreadable, another process created it.
  if (topmost === undefined && !(await isReadable(dirname(path)))) return;
  const end = dirname(topmost ?? path);
  for (let made = path; made !== end; made = dirname(made)) await openOsDisk(dirname(made)).syncDirectory('');
}

/** Creates the directory and its parents, and returns the topmost directory that was created. */
async function make(path: string): Promise<string | undefined> {
  try {
    return await makeWithParents(path);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new CopysetError('request.invalid', `cannot create the directory ${path}: ${reason}`, { cause });
  }
}

/**
 * Replaces `mkdir` with `recursive`, which never returns on file systems that refuse new directories, such as /proc.
 */
async function makeWithParents(path: string): Promise<string | undefined> {
  const made = await makeOne(path);
  if (made === 'made') return path;
  if (made === 'there') return undefined;
  const topmost = await makeWithParents(dirname(path));
  await mkdir(path, { mode: 0o700 }).catch(ignoreExistingDirectory(path));
  return topmost ?? path;
}

async function makeOne(path: string): Promise<'made' | 'there' | 'no parent'> {
  try {
    await mkdir(path, { mode: 0o700 });
    return 'made';
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT' && dirname(path) !== path) return 'no parent';
    await ignoreExistingDirectory(path)(error);
    return 'there';
  }
}

/** Returns an error handler that accepts an existing directory, because another process may have created it. */
function ignoreExistingDirectory(path: string): (error: unknown) => Promise<void> {
  return async (error) => {
    const isThere = (error as NodeJS.ErrnoException).code === 'EEXIST' && (await stat(path)).isDirectory();
    if (!isThere) throw error;
  };
}

async function isReadable(path: string): Promise<boolean> {
  return access(path, constants.R_OK).then(
    () => true,
    () => false,
  );
}
