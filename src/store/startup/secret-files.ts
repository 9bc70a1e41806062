/** Creates the files in which an operator keeps secrets. */

import { resolve } from 'node:path';
import { utf8 } from '../../base/bytes.ts';
import { readWholeFile, replaceFile } from '../disk/disk.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { makeDirectory } from './directory/make-directory.ts';

/** Returns the absolute path of a secret in a directory that has one file for each secret. */
export function secretPath(directory: string, name: string): string {
  return resolve(directory, name);
}

/** Creates the file of a secret durably, unless the file exists. Returns its path. */
export async function ensureSecretFile(directory: string, name: string, generate: () => string): Promise<string> {
  await makeDirectory(directory);
  const disk = openOsDisk(directory);
  if ((await readWholeFile(disk, name)) === undefined) await replaceFile(disk, name, utf8(`${generate()}\n`));
  return secretPath(directory, name);
}

/** Replaces a file atomically and durably. Only its owner can read it. */
export function replacePrivateFile(directory: string, name: string, text: string): Promise<void> {
  return replaceFile(openOsDisk(directory), name, utf8(text));
}
