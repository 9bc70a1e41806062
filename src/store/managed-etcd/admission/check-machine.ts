/** The checks that `node init` and `node join` make before they change anything. */

import { access, constants, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { raceAbort } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { countDevNodes, countDevSites } from '../../../contracts/admin/dev-site.ts';
import { isEdgeDirectory } from '../../../contracts/admin/edge-directory.ts';
import type { InitialVolumes } from '../../../contracts/options/initial-volumes.ts';
import { pathsOf } from '../../../contracts/options/initial-volumes.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { NodeSettings } from '../../cluster/open-node.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { FileOwner } from '../../startup/directory/file-owner.ts';
import { readStoreFile, type StoreFile } from '../../startup/directory/store-file.ts';
import { findSiteFile, type SiteFile } from '../../startup/site/site-file.ts';
import {
  identify,
  isUnlocked,
  namesIn,
  placesAbove,
  refuseNested,
  volumeAnswerTimeoutMs,
} from '../../startup/volumes/volumes.ts';
import { assertEmpty } from '../../volume/file/open-file-volume.ts';
import { type AddressSettings, boundAddresses, checkPortIsFree, type NodePlace } from '../addresses.ts';
import type { Admission } from './calls.ts';

/** What `node init` and `node join` need to know about the machine. */
export type NewNode = AddressSettings &
  Pick<NodeSettings, 'nodeName' | 'zone' | 'rack'> & {
    /** The absolute path of the data directory. */
    readonly directory: string;
    readonly volumes: InitialVolumes;
    /** The user who will run the node, if root prepares it for another one. */
    readonly owner?: FileOwner | undefined;
    /** Writes the configuration. It is called after all checks, and before the node can be started. */
    readonly configure?: ((place: NodePlace, admission?: Admission) => Promise<void>) | undefined;
  };

export type Found = { readonly store: StoreFile | undefined; readonly site: SiteFile | undefined };

/** Returns what the data directory has. Rejects if it cannot be written, or belongs to something other than a store. */
export async function inspectDirectory(directory: string): Promise<Found> {
  await checkWritable(directory);
  if (isEdgeDirectory(directory) || countDevNodes(directory) + countDevSites(directory) > 0)
    throw new CopysetError('not_empty', `${directory} belongs to an edge or to \`copyset dev\`. Choose another --dir`);
  return { store: await readStoreFile(openOsDisk(directory)), site: await findSiteFile(directory) };
}

export async function refuseRunningServer(directory: string): Promise<void> {
  // The lock of a data directory has the same name as that of a volume.
  if (!(await namesIn(directory)).includes('lock') || (await isUnlocked(directory))) return;
  const advice = 'Stop it first; for the service, run `systemctl stop copyset`';
  throw new CopysetError('volume.locked', `A server is running in ${directory}. ${advice}`);
}

export async function checkPorts({ listen }: NewNode, place: NodePlace): Promise<void> {
  const { address, client, peer } = boundAddresses(place);
  if ([address, client, peer].some(({ port }) => port === listen.port)) {
    const problem = `The nodes need port ${listen.port} for each other`;
    throw new CopysetError('request.invalid', `${problem}. Choose another port with --listen or --node-listen`);
  }
  await checkPortIsFree(listen, 'the S3 API');
  await checkPortIsFree(address, 'other nodes');
  for (const each of [client, peer]) await checkPortIsFree(each, 'etcd');
}

/** Rejects unless each disk is empty, or is an unused volume of the store. Returns the ids of those volumes. */
export async function checkDisks({ directory, volumes }: NewNode, storeId: StoreId | undefined): Promise<VolumeId[]> {
  const inside = join(directory, 'volumes');
  const numbered = (await namesIn(inside)).map((name) => join(inside, name));
  const paths = typeof volumes === 'number' ? numbered : pathsOf(volumes);
  const found: VolumeId[] = [];
  for (const path of paths) {
    const inner = path === directory ? path : [directory, ...paths].find((each) => placesAbove(each).includes(path));
    if (inner !== undefined)
      throw new CopysetError('request.invalid', `${inner} would be inside the volume ${path}. Choose separate places`);
    using limit = deadline(systemClock, volumeAnswerTimeoutMs(path), `looking at ${path}`);
    const id = await raceAbort(checkDisk(path, storeId), limit.signal);
    if (id !== undefined && !isUrl(path)) found.push(id);
  }
  return found;
}

async function checkDisk(path: string, storeId: StoreId | undefined): Promise<VolumeId | undefined> {
  if (!isUrl(path)) await checkWritable(path);
  const volume = await identify(path);
  if (volume === undefined) {
    await refuseNested(path, undefined);
    if (!isUrl(path) && (await namesIn(path)).length > 0) await assertEmpty(openOsDisk(path));
    return undefined;
  }
  if (volume.storeId !== storeId) {
    throw new CopysetError(
      'volume.foreign',
      `${path} is not empty: it has data of store ${volume.storeId}. Use an empty directory instead. To keep that ` +
        'data, run `copyset node join` with an invitation of its site, or `copyset catalog restore` if no node is left',
    );
  }
  if (isUrl(path) || (await isUnlocked(path))) return volume.id;
  throw new CopysetError('volume.locked', `${path} has data, and another node is using it. Use an empty directory`);
}

/** Checks the directory, or the nearest one above it that exists. */
async function checkWritable(path: string): Promise<void> {
  let existing = path;
  while ((await stat(existing).catch(() => undefined)) === undefined) existing = dirname(existing);
  if (!(await stat(existing)).isDirectory())
    throw new CopysetError('request.invalid', `${existing} is not a directory`);
  await access(existing, constants.W_OK | constants.X_OK).catch((cause: unknown) => {
    const advice = 'Run this command with sudo, or choose another directory';
    throw new CopysetError('request.invalid', `This user cannot write to ${existing}. ${advice}`, { cause });
  });
}
