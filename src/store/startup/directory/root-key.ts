/**
 * The root key is generated randomly at the first start, and stored in a file that only its owner can read (0600). The
 * volumes hold copies of that file. The root key protects the secrets of all access keys, so losing it with a single
 * disk would make all of them unusable.
 */
import { resolve } from 'node:path';
import { raceAbort } from '../../../base/async/abort.ts';
import { fromUtf8, hex, utf8 } from '../../../base/bytes.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { devSiteOf, firstDevSiteOr } from '../../../clients/admin/dev-site.ts';
import type { AccessKey } from '../../access/credentials.ts';
import type { Disk } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { readWholeFile, replaceFile } from '../../disk/whole-file.ts';
import { identify } from '../volumes/volumes.ts';
import type { KnownVolume } from './store-file.ts';

const fileName = 'root-key.json';
const nextFileName = 'next-root-key.json';

/** Returns undefined if the directory has no root key, for example because the key is in the configuration. */
export async function readRootKey(disk: Disk): Promise<AccessKey | undefined> {
  const bytes = await readWholeFile(disk, fileName);
  return bytes && parseKey(disk, bytes);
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
  await writeRootKey(disk, parseKey(disk, bytes));
  await disk.remove(nextFileName);
}

export async function writeRootKey(disk: Disk, key: AccessKey): Promise<void> {
  await replaceFile(disk, fileName, printKey(key));
}

function printKey(key: AccessKey): Uint8Array {
  return utf8(`${JSON.stringify(key, null, 2)}\n`);
}

/** Reads the root key for a command. Any user who can read the data directory has full control of the store. */
export async function keyOfDirectory(directory: string): Promise<AccessKey | undefined> {
  const path = firstDevSiteOr(resolve(directory));
  const own = await readRootKey(openOsDisk(path));
  const site = devSiteOf(path);
  return own ?? (site === undefined ? undefined : readRootKey(openOsDisk(site)));
}

function parseKey(disk: Disk, bytes: Uint8Array): AccessKey {
  const match = /"accessKeyId":\s*"([A-Z0-9]{3,128})",\s*"secretAccessKey":\s*"([^"]{8,128})"/.exec(
    fromUtf8(bytes) ?? '',
  );
  if (match?.[1] !== undefined && match[2] !== undefined) return { accessKeyId: match[1], secretAccessKey: match[2] };
  throw new CopysetError(
    'format.damaged',
    `${disk.root}/${fileName} does not contain a key; restore it, or delete it to create a new key`,
  );
}

/** A volume that does not answer within this time is skipped. */
const volumeTimeoutMs = 2_000;

export type RootKeyOptions = {
  readonly home: Disk;
  readonly volumes: readonly KnownVolume[];
  readonly random: Random;
  readonly log: Log;
};

/**
 * Returns the key from the data directory, or else a copy from a volume, or else a new key. Missing and outdated key
 * files are rewritten.
 */
export async function loadRootKey({ home, volumes, random, log }: RootKeyOptions): Promise<AccessKey> {
  await takeNextRootKey(home);
  const own = await readRootKey(home);
  const copies = await Promise.all(volumes.map((volume) => onVolume(volume, readRootKey, log)));
  const key = own ?? copies.find((copy) => copy !== undefined) ?? newAccessKey(random);
  if (own === undefined) await writeRootKey(home, key);
  const outdated = volumes.filter((_, at) => copies[at]?.secretAccessKey !== key.secretAccessKey);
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
