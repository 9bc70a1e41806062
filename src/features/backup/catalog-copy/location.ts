/** Where the copies of the catalog are, and how they are opened. Each root key has its own repository in a volume. */

import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { isUrl, shareEngine } from '../../../base/config/volume-location.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { systemRandom } from '../../../base/random.ts';
import { rootKeyIdOf } from '../../../store/access/data-key.ts';
import type { VolumeEntry } from '../../../store/catalog/records/volume-entry.ts';
import { openRepositoryFiles } from '../drivers/open-files.ts';
import { Repository } from '../repository.ts';

const maxCopies = 3;

/**
 * Chooses the oldest volumes in storage engines, in different engines if possible. Outages do not change the choice.
 */
export function chooseHolders(volumes: readonly VolumeEntry[]): VolumeEntry[] {
  const usable = volumes
    .filter(({ path, state }) => isUrl(path) && state === 'active')
    .sort((left, right) => left.addedAtMs - right.addedAtMs || (left.path < right.path ? -1 : 1));
  const firstOfEngine = usable.filter((entry) => entry === usable.find(({ path }) => shareEngine(path, entry.path)));
  return [...new Set([...firstOfEngine, ...usable])].slice(0, maxCopies);
}

/** The copy is inside the volume, because the store may have no right to write anywhere else. */
export function copyUrl(volumeUrl: string, rootKeyId: string): string {
  return volumeUrl.replace(/\/*(?=\?|$)/, `/catalog-copy/${rootKeyId}`);
}

export async function openCopy(volumeUrl: string, rootSecret: string, workDir: string): Promise<Repository> {
  const files = await openRepositoryFiles(copyUrl(volumeUrl, rootKeyIdOf(rootSecret)));
  const secret = hex(deriveKey(rootSecret, 'copyset catalog copy v1'));
  return new Repository({ files, secret, random: systemRandom, clock: systemClock, workDir, isInVolume: true });
}
