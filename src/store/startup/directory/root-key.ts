/**
 * The root key is generated randomly at the first start, and stored in a file that only its owner can read (0600). The
 * volumes hold copies of that file. The root key protects the secrets of all access keys, so losing it with a single
 * disk would make all of them unusable.
 */

import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isAccessKeyId, isSecretKey } from '../../../base/access-key-syntax.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { devSiteOf, firstDevSiteOr } from '../../../clients/admin/dev-site.ts';
import type { AccessKey } from '../../access/credentials.ts';
import type { Disk } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { readWholeFile, replaceFile } from '../../disk/whole-file.ts';
import { identify } from '../volumes/volumes.ts';
import { parseCheckedJson, printCheckedJson } from './checked-json.ts';
import type { KnownVolume } from './store-file.ts';

const fileName = 'root-key.json';
const nextFileName = 'next-root-key.json';

/** Returns undefined if the directory has no root key, for example because the key is in the configuration. */
export async function readRootKey(disk: Disk): Promise<AccessKey | undefined> {
  const bytes = await readWholeFile(disk, fileName);
  return bytes && parseKey(disk, fileName, bytes);
}

/**
 * Stores a new root key that takes effect at the next start. Until then, the running server and the commands all
 * continue to use the old key. Without a key, the next start keeps the old one.
 */
export async function saveNextRootKey(disk: Disk, key: AccessKey | undefined): Promise<void> {
  if (key !== undefined) return await replaceFile(disk, nextFileName, printKey(key));
  await disk.remove(nextFileName);
  await disk.syncDirectory('');
}

/** Replaces the root key with the key that `saveNextRootKey` stored, if there is one. */
async function takeNextRootKey(disk: Disk): Promise<void> {
  const bytes = await readWholeFile(disk, nextFileName);
  if (bytes === undefined) return;
  await writeRootKey(disk, parseKey(disk, nextFileName, bytes));
  await disk.remove(nextFileName);
}

export async function writeRootKey(disk: Disk, key: AccessKey): Promise<void> {
  await replaceFile(disk, fileName, printKey(key));
}

function printKey({ accessKeyId, secretAccessKey }: AccessKey): Uint8Array {
  return printCheckedJson({ accessKeyId, secretAccessKey });
}

/** Reads the root key for a command. Any user who can read the data directory has full control of the store. */
export async function keyOfDirectory(directory: string): Promise<AccessKey | undefined> {
  const path = firstDevSiteOr(resolve(directory));
  const own = await readRootKey(openOsDisk(path));
  const site = devSiteOf(path);
  return own ?? (site === undefined ? undefined : readRootKey(openOsDisk(site)));
}

function parseKey(disk: Disk, name: string, bytes: Uint8Array): AccessKey {
  const { accessKeyId = '', secretAccessKey = '' } = parseCheckedJson<AccessKey>(bytes);
  if (isAccessKeyId(String(accessKeyId)) && isSecretKey(String(secretAccessKey)))
    return { accessKeyId, secretAccessKey };
  const advice =
    name === fileName
      ? 'Restore it from another node, a volume or your own copy. Without the file, a single server creates a new key'
      : 'Delete it, start the server, and repeat `copyset key replace-root`';
  throw new CopysetError('format.damaged', `${disk.root}/${name} is damaged. ${advice}`);
}

/** A volume that does not answer within this time is skipped. */
const volumeTimeoutMs = 2_000;

export type RootKeyOptions = {
  readonly home: Disk;
  readonly volumes: readonly KnownVolume[];
  readonly random: Random;
  readonly log: Log;
  /** Recognizes the key in an older version of a file, which must not overwrite the copies of its successor. */
  readonly isReplaced?: (key: AccessKey) => Promise<boolean>;
};

/**
 * Returns the key from the data directory, or else a copy from a volume, or else a new key. Missing, damaged and
 * outdated key files are rewritten. A damaged key is never replaced by a new one.
 */
export async function loadRootKey({ home, volumes, random, log, isReplaced }: RootKeyOptions): Promise<AccessKey> {
  await takeNextRootKey(home);
  const copies = await Promise.all(volumes.map((volume) => onVolume(volume, readRootKey, log)));
  const own = await readRootKey(home).catch((error: unknown) => {
    if (!isCopysetError(error, 'format.damaged') || copies.every((copy) => copy === undefined)) throw error;
    return undefined;
  });
  const found = [own, ...copies].filter((each) => each !== undefined);
  const replaced = await Promise.all(found.map(async (each) => isReplaced?.(each)));
  const key = found.find((_, at) => replaced[at] !== true) ?? found[0] ?? newAccessKey(random);
  if (key !== own) await writeRootKey(home, key);
  if (key !== own && found.length > 0)
    log.warn('The root key was missing, damaged or outdated. It was restored from a volume.', { path: home.root });
  const outdated = volumes.filter((_, at) => !isDeepStrictEqual(copies[at], key));
  await Promise.all(outdated.map((volume) => onVolume(volume, (disk) => writeRootKey(disk, key), log)));
  return key;
}

/** Replaces the root key in the data directory and on the volumes. Does nothing if the directory has this key. */
export async function replaceRootKey({ home, volumes, log }: Omit<RootKeyOptions, 'random'>, key: AccessKey) {
  if ((await readRootKey(home))?.secretAccessKey === key.secretAccessKey) return;
  await Promise.all(volumes.map((volume) => onVolume(volume, (disk) => writeRootKey(disk, key), log)));
  await writeRootKey(home, key);
}

/** Writes the key to the volumes that answer. Without a key, it deletes their copies. */
export async function setRootKeyCopies(
  { volumes, log }: Pick<RootKeyOptions, 'volumes' | 'log'>,
  key: AccessKey | undefined,
): Promise<void> {
  const set = (disk: Disk) => (key === undefined ? disk.remove(fileName) : writeRootKey(disk, key));
  await Promise.all(volumes.map((volume) => onVolume(volume, set, log)));
}

/** Runs `work` on a volume's disk. Returns undefined if the volume is missing, does not answer or fails. */
async function onVolume<T>(
  { id, path }: KnownVolume,
  work: (disk: Disk) => Promise<T>,
  log: Log,
): Promise<T | undefined> {
  using limit = deadline(systemClock, volumeTimeoutMs, `the root key on ${path}`);
  const run = async () => ((await identify(path))?.id === id ? await work(openOsDisk(path)) : undefined);
  try {
    return await raceAbort(run(), limit.signal);
  } catch (error) {
    log.warn('The copy of the root key on a volume cannot be read or written.', { path, error: toCopysetError(error) });
    return undefined;
  }
}

const idAlphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

/** A random access key in the format of AWS: 20 characters from A–Z and 2–7, and a secret of 40 hex digits. */
export function newAccessKey(random: Random): AccessKey {
  return {
    accessKeyId: Array.from(random.bytes(20), (byte) => idAlphabet[byte % idAlphabet.length]).join(''),
    secretAccessKey: hex(random.bytes(20)),
  };
}
