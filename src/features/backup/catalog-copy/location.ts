/** Where the copies of the catalog are, and how they are opened. Each root key has its own repository in a volume. */

import { join } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { systemRandom } from '../../../base/random.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl, shareEngine } from '../../../contracts/storage/volume-location.ts';
import { rootKeyIdOf } from '../../../store/access/data-key.ts';
import type { VolumeEntry } from '../../../store/catalog/records/volume-entry.ts';
import { openOsDisk } from '../../../store/disk/os/os-disk.ts';
import { openRepositoryFiles } from '../drivers/open-files.ts';
import { Repository } from '../repository.ts';
import type { RepositoryFiles } from '../repository-files.ts';
import type { LogPlace } from './log-file.ts';

/** The limit applies to storage engines and to disks separately. */
export const maxCopies = 3;
const folder = 'catalog-copy';
/** How many parts of `site/zone/rack/node/disk` name each kind of failure domain. */
const depths = { zone: 2, rack: 3, node: 4 };

/**
 * Chooses the oldest volumes in storage engines, in different engines if possible. Outages do not change the choice.
 */
export function chooseEngineHolders(volumes: readonly VolumeEntry[]): VolumeEntry[] {
  const usable = activeByAge(volumes).filter(({ path }) => isUrl(path));
  const firstOfEngine = usable.filter((entry) => entry === usable.find(({ path }) => shareEngine(path, entry.path)));
  return [...new Set([...firstOfEngine, ...usable])].slice(0, maxCopies);
}

/** Chooses the oldest disk of each of the oldest nodes, in different zones and racks if possible. */
export function chooseDiskHolders(volumes: readonly VolumeEntry[]): VolumeEntry[] {
  const usable = activeByAge(volumes).filter(({ path }) => !isUrl(path));
  const firstOfEach = (depth: number) =>
    [...Map.groupBy(usable, ({ domain }) => domain.slice(0, depth).join('/')).values()].flatMap(
      ([first]) => first ?? [],
    );
  return [...new Set([depths.zone, depths.rack, depths.node].flatMap(firstOfEach))].slice(0, maxCopies);
}

/** All nodes must arrive at the same order, and their disks may have the same path. */
function activeByAge(volumes: readonly VolumeEntry[]): VolumeEntry[] {
  const nameOf = ({ path, id }: VolumeEntry) => `${path} ${id}`;
  return volumes
    .filter(({ state }) => state === 'active')
    .sort((left, right) => left.addedAtMs - right.addedAtMs || (nameOf(left) < nameOf(right) ? -1 : 1));
}

/** The copy is inside the volume, because the store may have no right to write anywhere else. */
export function copyUrl(volumeUrl: string, rootKeyId: string): string {
  if (!isUrl(volumeUrl)) return join(volumeUrl, folder, rootKeyId);
  return volumeUrl.replace(/(?<!\/)\/*(?=\?|$)/, `/${folder}/${rootKeyId}`);
}

/** `url` is the path or URL of the volume, and `workDir` a local directory for scratch files. */
export type CopyPlace = { readonly url: string; readonly rootSecret: string; readonly workDir: string };

/** Opens a copy for reading. */
export async function openCopy(place: CopyPlace): Promise<Repository> {
  return repositoryOn(await openRepositoryFiles(copyUrl(place.url, rootKeyIdOf(place.rootSecret))), place);
}

/** Opens a copy for writing. The caller must have checked the volume, because its disk may not be mounted. */
export async function prepareCopy(volume: VolumeId, place: CopyPlace, call: CallOptions): Promise<Repository> {
  if (isUrl(place.url)) return await openCopy(place);
  const [disk, rootKeyId] = [openOsDisk(place.url), rootKeyIdOf(place.rootSecret)];
  for (const path of [folder, `${folder}/${rootKeyId}`]) await disk.makeDirectory(path, call);
  for (const path of ['', folder]) await disk.syncDirectory(path, call);
  return await openOwnCopy(volume, place);
}

/** Opens the copy on a disk under the name that the catalog has for it. */
export async function openOwnCopy(volume: VolumeId, place: CopyPlace): Promise<Repository> {
  const files = await openRepositoryFiles(copyUrl(place.url, rootKeyIdOf(place.rootSecret)));
  // The catalog knows a repository by its URL. Nodes whose disks have the same path would fence each other out.
  return repositoryOn({ ...files, url: `${files.url} on volume ${volume}` }, place);
}

/** Only the copies on disks have logs. */
export function logPlaceOf({ url, rootSecret }: Omit<CopyPlace, 'workDir'>): LogPlace {
  return { disk: openOsDisk(copyUrl(url, rootKeyIdOf(rootSecret))), rootSecret };
}

function repositoryOn(files: RepositoryFiles, { rootSecret, workDir }: CopyPlace): Repository {
  const secret = hex(deriveKey(rootSecret, 'copyset catalog copy v1'));
  return new Repository({ files, secret, random: systemRandom, clock: systemClock, workDir, isInVolume: true });
}
