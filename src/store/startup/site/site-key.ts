/**
 * The site key is the secret that makes a machine a node of a site with managed etcd. The certificate authority, the
 * secrets of the node port and the keys of invitations are derived from it. It is only in the data directories, and
 * never on a volume, in the catalog or in a backup.
 */

import { fromUtf8, hex, utf8 } from '../../../base/bytes.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError } from '../../../base/errors.ts';
import { isCompleteSiteKey, minSiteKeyLength } from '../../../contracts/admin/site-key.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';

const fileName = 'site-key';
const nextFileName = 'next-site-key';
const howToRestore =
  `Copy it from another node of the site. If there is none, write a new random word of ${minSiteKeyLength} or more ` +
  'characters into it';

/** Rejects with `not_found` if the data directory has no site key. */
export async function readSiteKey(directory: string): Promise<string> {
  const siteKey = await findKey(directory, fileName);
  if (siteKey !== undefined) return siteKey;
  throw new CopysetError('not_found', `${directory}/${fileName} is missing. ${howToRestore}`);
}

/** Replaces the key, and drops the one that was saved for the next start. The node must not be running. */
export async function writeSiteKey(directory: string, siteKey: string): Promise<void> {
  const disk = openOsDisk(directory);
  await replaceFile(disk, fileName, utf8(`${siteKey}\n`));
  await disk.remove(nextFileName);
  await disk.syncDirectory('');
}

/** Stores a key for the next start. Until then, the node and the commands use the old one. */
export async function saveNextSiteKey(directory: string, siteKey: string): Promise<void> {
  await replaceFile(openOsDisk(directory), nextFileName, utf8(`${siteKey}\n`));
}

export function findNextSiteKey(directory: string): Promise<string | undefined> {
  return findKey(directory, nextFileName);
}

/** Returns the key for a node that starts, after it has taken over the one that `saveNextSiteKey` stored. */
export async function loadSiteKey(directory: string): Promise<string> {
  const next = await findNextSiteKey(directory);
  if (next !== undefined) await writeSiteKey(directory, next);
  return await readSiteKey(directory);
}

async function findKey(directory: string, name: string): Promise<string | undefined> {
  const bytes = await readWholeFile(openOsDisk(directory), name);
  if (bytes === undefined) return undefined;
  const key = (fromUtf8(bytes) ?? '').trim();
  if (isCompleteSiteKey(key)) return key;
  const advice = name === fileName ? howToRestore : 'Delete it, and repeat `copyset node rekey` on this node';
  throw new CopysetError('format.damaged', `${directory}/${name} is damaged. ${advice}`);
}

/** The secret for the calls that a node answers even without its catalog. */
export function siteCallSecret(siteKey: string): Uint8Array {
  return deriveKey(siteKey, 'copyset site calls v1');
}

/** Combines the secret of the node protocol with the site key, so that replacing either key closes the port. */
export function withSiteKey(secret: Uint8Array, siteKey: string): Uint8Array {
  return deriveKey(`${hex(secret)} ${siteKey}`, 'copyset managed node secret v1');
}

export function invitationSecret(siteKey: string, invitationId: string): Uint8Array {
  return deriveKey(siteKey, `copyset node invitation v1 ${invitationId}`);
}
