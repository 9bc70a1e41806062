/** The file with the root key in a data directory. The store writes it, and the commands sign in with it. */

import { constants, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import { isAccessKeyId, isSecretKey } from '../s3/access-key-syntax.ts';
import { parseCheckedJson } from '../storage/checked-json.ts';
import { devSiteOf, firstDevSiteOr } from './dev-site.ts';

export const rootKeyFileName = 'root-key.json';

export type RootKey = { readonly accessKeyId: string; readonly secretAccessKey: string };

/** Reads the root key for a command. Any user who can read the data directory has full control of the store. */
export async function keyOfDirectory(directory: string): Promise<RootKey | undefined> {
  const path = firstDevSiteOr(resolve(directory));
  const own = readKeyIn(path);
  const site = devSiteOf(path);
  return own ?? (site === undefined ? undefined : readKeyIn(site));
}

/** An asynchronous call would start all threads of the pool, which a short command does not need. */
function readKeyIn(directory: string): RootKey | undefined {
  const path = join(directory, rootKeyFileName);
  let bytes: Uint8Array;
  try {
    // Node accepts numeric flags here, but its types do not say so.
    bytes = readFileSync(path, { flag: (constants.O_RDONLY | constants.O_NOFOLLOW) as never });
  } catch (cause) {
    const { code = '', message } = cause as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return undefined;
    throw new CopysetError('disk.io', `open ${path}: ${message}`, { cause, details: { errno: code } });
  }
  return parseRootKey(bytes, path);
}

/** Returns undefined if the file is damaged. */
export function rootKeyIn(bytes: Uint8Array): RootKey | undefined {
  const { accessKeyId = '', secretAccessKey = '' } = parseCheckedJson<RootKey>(bytes);
  const isValid = isAccessKeyId(String(accessKeyId)) && isSecretKey(String(secretAccessKey));
  return isValid ? { accessKeyId, secretAccessKey } : undefined;
}

const restoreAdvice =
  'Restore it from another node or your own copy. A single server rebuilds it from two working volumes';

/** Throws `format.damaged`, with the advice, if the file at `path` is damaged. */
export function parseRootKey(bytes: Uint8Array, path: string, advice = restoreAdvice): RootKey {
  const key = rootKeyIn(bytes);
  if (key !== undefined) return key;
  throw new CopysetError('format.damaged', `${path} is damaged. ${advice}`);
}
