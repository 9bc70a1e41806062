/** Reads the files in which an operator keeps secrets. */

import { readValue } from '../../base/config/value.ts';
import { isDamagedKey } from '../../base/encryption/checked-text.ts';
import { CopysetError } from '../../base/errors.ts';
import { readTextFile } from '../../base/text/text-file.ts';
import type { RootKey } from '../admin/root-key-file.ts';
import { secretKey } from './values.ts';

/** Reads a secret key from a file, without the trailing newline that editors and secret stores add. */
export async function readSecret(path: string): Promise<string> {
  return readValue(secretKey, (await readSecretText(path)).trimEnd(), path);
}

/** Reads the file without checking its content. */
export function readSecretText(path: string): Promise<string> {
  return readTextFile(path, { advice: 'If it is lost, restore it from a copy' });
}

const minBackupKeyLength = 32;

/** Rejects a short key, because anyone who can read the backups could guess it. */
export async function readBackupKey(path: string): Promise<string> {
  const key = (await readSecretText(path)).trimEnd();
  if (isDamagedKey('backup', key))
    throw new CopysetError('request.invalid', `the backup key in ${path} is damaged; restore the file from a copy`);
  if (key.length >= minBackupKeyLength) return readValue(secretKey, key, path);
  const problem = `the key in ${path} has fewer than ${minBackupKeyLength} characters`;
  const advice = 'If it was cut off, restore it from a copy; `copyset backup create-key FILE` makes a new one';
  throw new CopysetError('request.invalid', `${problem}. ${advice}`);
}

/** Returns the configured root key, or undefined if neither its id nor its secret is set. */
export async function rootKeyOf(
  options: Readonly<Record<'rootAccessKeyId' | 'rootSecretKey' | 'rootSecretKeyFile', string | undefined>>,
): Promise<RootKey | undefined> {
  const { rootAccessKeyId: accessKeyId, rootSecretKeyFile: path, rootSecretKey } = options;
  if (rootSecretKey !== undefined && path !== undefined)
    throw new CopysetError('request.invalid', 'root-secret-key and root-secret-key-file are both set; remove one');
  const secretAccessKey = path === undefined ? rootSecretKey : await readSecret(path);
  if (accessKeyId === undefined && secretAccessKey === undefined) return undefined;
  if (accessKeyId !== undefined && secretAccessKey !== undefined) return { accessKeyId, secretAccessKey };
  const missing = accessKeyId === undefined ? 'root-access-key-id' : 'root-secret-key-file';
  throw new CopysetError('request.invalid', `the root key is incomplete; also set ${missing}, or neither`);
}
