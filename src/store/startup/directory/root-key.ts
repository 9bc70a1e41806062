/**
 * The root key is generated randomly at the first start, and stored in a file that only its owner can read (0600). The
 * volumes hold shares of that file. The root key protects the secrets of all access keys, so losing it with a single
 * disk would make all of them unusable.
 */

import { hex } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { rootKeyFileName as fileName, parseRootKey, rootKeyIn } from '../../../contracts/admin/root-key-file.ts';
import { printCheckedJson } from '../../../contracts/storage/checked-json.ts';
import type { AccessKey } from '../../access/credentials.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { findSecrets, type KeyPlace, type KeyPlaces, sharesFileName, spreadSecret } from './key-shares.ts';

const nextFileName = 'next-root-key.json';

/** Returns undefined if the directory has no root key, for example because the key is in the configuration. */
export async function readRootKey(disk: Disk): Promise<AccessKey | undefined> {
  const bytes = await readWholeFile(disk, fileName);
  return bytes && parseRootKey(bytes, `${disk.root}/${fileName}`);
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
  const advice = 'Delete it, start the server, and repeat `copyset key replace-root`';
  await writeRootKey(disk, parseRootKey(bytes, `${disk.root}/${nextFileName}`, advice));
  await disk.remove(nextFileName);
}

export async function writeRootKey(disk: Disk, key: AccessKey): Promise<void> {
  await replaceFile(disk, fileName, printKey(key));
}

function printKey({ accessKeyId, secretAccessKey }: AccessKey): Uint8Array {
  return printCheckedJson({ accessKeyId, secretAccessKey });
}

export type RootKeyOptions = {
  readonly home: Disk;
  readonly volumes: readonly KeyPlace[];
  readonly random: Random;
  readonly log: Log;
  /** Says how well a key fits the catalog. Of several keys, the first with the highest number is used. */
  readonly rank?: (key: AccessKey) => Promise<number>;
};

/**
 * Returns the key from the data directory, or else from the volumes, or else a new key. A missing, damaged or outdated
 * file in the data directory is rewritten. A new key never replaces a damaged one, or one that has too few shares.
 */
export async function loadRootKey({ home, volumes, random, log, rank }: RootKeyOptions): Promise<AccessKey> {
  await takeNextRootKey(home);
  const { secrets, withShares, damaged } = await findSecrets(volumes);
  for (const volume of damaged) log.warn('The share of the root key on a volume is damaged.', { volume });
  const copies = secrets.flatMap((bytes) => rootKeyIn(bytes) ?? []);
  const own = await readRootKey(home).catch((error: unknown) => {
    if (!isCopysetError(error, 'format.damaged') || copies.length === 0) throw error;
    return undefined;
  });
  const found = own === undefined ? copies : [own, ...copies];
  if (found.length === 0 && withShares.length > 0) throw tooFewShares(home, withShares);
  const ranks = await Promise.all(found.map(async (each) => (await rank?.(each)) ?? 0));
  const key = found[ranks.indexOf(Math.max(...ranks))] ?? newAccessKey(random);
  if (key !== own) await writeRootKey(home, key);
  if (key !== own && found.length > 0)
    log.warn('The root key was missing, damaged or outdated. It was restored from the volumes.', { path: home.root });
  return key;
}

function tooFewShares({ root }: Disk, volumes: readonly string[]): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `${root}/${fileName} is missing, and it takes two disks with intact shares to rebuild it. Reconnect another ` +
      'disk, or restore that file from your own copy. To start with a new root key instead, and then create all ' +
      `other access keys again, delete ${sharesFileName} in volume ${volumes.join(', ')}`,
  );
}

/** Reads the key that the volumes in these directories have together, for a command that runs without a server. */
export async function keyOfVolumes(paths: readonly string[]): Promise<AccessKey | undefined> {
  const { secrets } = await findSecrets(paths.map((id) => ({ id, use: (work) => work(openOsDisk(id)) })));
  return secrets.flatMap((bytes) => rootKeyIn(bytes) ?? [])[0];
}

/** Writes the root key into a data directory, for a command that runs without a server. */
export function writeKeyInto(directory: string, key: AccessKey): Promise<void> {
  return writeRootKey(openOsDisk(directory), key);
}

/** Renews the shares on the volumes if they are not as they should be. Resolves with false if a volume was left out. */
export function spreadRootKey(places: KeyPlaces, key: AccessKey, random: Random): Promise<boolean> {
  return spreadSecret(places, printKey(key), random);
}

/** Replaces the root key in the data directory. Does nothing if the directory has this key. */
export async function replaceRootKey(home: Disk, key: AccessKey): Promise<void> {
  if ((await readRootKey(home))?.secretAccessKey !== key.secretAccessKey) await writeRootKey(home, key);
}

const idAlphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

/** A random access key in the format of AWS: 20 characters from A–Z and 2–7, and a secret of 40 hex digits. */
export function newAccessKey(random: Random): AccessKey {
  return {
    accessKeyId: Array.from(random.bytes(20), (byte) => idAlphabet[byte % idAlphabet.length]).join(''),
    secretAccessKey: hex(random.bytes(20)),
  };
}
