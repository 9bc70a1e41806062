/**
 * Opens the directories in which `copyset dev` runs several nodes, sites or edges on one machine. The parent process of
 * nodes owns what they share: the root key, and by default a catalog in SQLite, which it serves on a Unix socket.
 */

import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { silentLog } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import {
  countDevNodes,
  countDevSites,
  devFleetFolder,
  devNodeDirectory,
  devNodeNames,
  devSiteDirectory,
  devSiteNames,
} from '../../contracts/admin/dev-site.ts';
import type { NewEdge } from '../../contracts/admin/edge-service.ts';
import { socketAddress } from '../../contracts/admin/socket-address.ts';
import type { AccessKey } from '../access/credentials.ts';
import { readWholeFile, replaceFile } from '../disk/disk.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { serveKv } from '../kv/socket/serve-kv.ts';
import { openSqliteKv } from '../kv/sqlite/sqlite-kv.ts';
import { socketScheme } from './catalog/catalog-url.ts';
import { convertDevCatalog } from './catalog/earlier-format.ts';
import { makeDirectory } from './directory/make-directory.ts';
import { readOwnFile, refuseOtherFormat } from './directory/open-directory.ts';
import { loadRootKey } from './directory/root-key.ts';

export type DevSiteOptions = {
  /** An absolute path. */
  readonly directory: string;
  readonly nodeCount: number;
  /** As in the option `catalog`. */
  readonly catalog: string | undefined;
  /** By default, the key in the directory, which is created at the first start. */
  readonly rootKey?: AccessKey | undefined;
};

/** What every node must be started with. */
export type DevSite = { readonly catalog: string; readonly rootKey: AccessKey };

/** Locks the directory and creates the folders of the nodes. Everything that was opened is closed by `stack`. */
export async function openDevSite(stack: AsyncDisposableStack, options: DevSiteOptions): Promise<DevSite> {
  const { directory, nodeCount } = options;
  refuseOtherContent(options);
  await makeDirectory(directory);
  const home = openOsDisk(directory);
  const lock = await home.lock('lock');
  stack.defer(() => lock.release());
  await refuseOtherCatalog(options);
  const catalog = options.catalog ?? (await serveSqlite(stack, directory));
  for (const name of devNodeNames(nodeCount)) await makeDirectory(devNodeDirectory(directory, name));
  const rootKey = options.rootKey ?? (await loadRootKey({ home, volumes: [], random: systemRandom, log: silentLog }));
  return { catalog, rootKey };
}

function refuseOtherContent({ directory, nodeCount }: DevSiteOptions): void {
  if (countDevSites(directory) > 0)
    throw new CopysetError(
      'request.invalid',
      `${directory} has several sites. Leave out --nodes, or choose another --dir`,
    );
  const existing = countDevNodes(directory);
  if (existing > nodeCount) {
    const advice = `Leave out --nodes to start all ${existing}, or choose another --dir`;
    throw new CopysetError('request.invalid', `the site in ${directory} has ${existing} nodes. ${advice}`);
  }
  if (existing === 0 && ['store.json', 'volumes'].some((name) => existsSync(join(directory, name)))) {
    throw new CopysetError(
      'request.invalid',
      `${directory} has the store of a single server. To try several nodes, choose another --dir. To keep this ` +
        'store\'s data, follow "From one server to a site" in docs/operating/setups.md',
    );
  }
}

/** Without this check, the nodes would be given a new, empty catalog. */
async function refuseOtherCatalog({ directory, nodeCount, catalog }: DevSiteOptions): Promise<void> {
  for (const name of devNodeNames(nodeCount)) {
    const recorded = (await readOwnFile(openOsDisk(devNodeDirectory(directory, name)), silentLog))?.catalog;
    if (recorded === undefined || recorded.startsWith(socketScheme) === (catalog === undefined)) continue;
    const advice =
      catalog === undefined ? `is at ${recorded}; start it with --catalog` : 'is in SQLite; leave out --catalog';
    throw new CopysetError('precondition_failed', `the catalog of ${directory} ${advice}`);
  }
}

export function devCatalogPath(directory: string): string {
  return join(directory, 'site.sqlite');
}

/** No journals protect this database, so every commit is synced. */
async function serveSqlite(stack: AsyncDisposableStack, directory: string): Promise<string> {
  await convertDevCatalog(devCatalogPath(directory), directory);
  const kv = await openSqliteKv({ path: devCatalogPath(directory), random: systemRandom, synchronous: 'full' });
  stack.defer(() => kv.close());
  const path = join(directory, 'catalog.sock');
  const address = socketAddress(path);
  stack.defer(() => address.release());
  await rm(path, { force: true }); // The directory is locked, so a socket can only be that of a killed process.
  const server = await serveKv(kv, address.path);
  stack.defer(() => server.close());
  return socketScheme + path;
}

/** Locks the group's directory until `stack` is disposed, and creates the directories of its sites. */
export async function openDevGroup(stack: AsyncDisposableStack, directory: string, siteCount: number): Promise<void> {
  refuseOtherThanGroup(directory, siteCount);
  for (const name of devSiteNames) await refuseOtherFormat(devSiteDirectory(directory, name));
  await makeDirectory(directory);
  const lock = await openOsDisk(directory).lock('lock');
  stack.defer(() => lock.release());
  for (const name of devSiteNames.slice(0, siteCount)) await makeDirectory(devSiteDirectory(directory, name));
}

function refuseOtherThanGroup(directory: string, siteCount: number): void {
  const existing = countDevSites(directory);
  if (existing > siteCount) {
    const advice = `Leave out --sites to start all ${existing}, or choose another --dir`;
    throw new CopysetError('request.invalid', `${directory} has ${existing} sites. ${advice}`);
  }
  if (countDevNodes(directory) > 0 || ['store.json', 'volumes'].some((name) => existsSync(join(directory, name)))) {
    throw new CopysetError(
      'request.invalid',
      `${directory} has a store already. To try several sites, choose another directory, such as --dir copyset-sites`,
    );
  }
}

const grantPath = `${devFleetFolder}/grant.json`;

/** A site shows the token of an edge only once, so `copyset dev --edges` keeps it for later starts. */
export async function saveDevGrant(siteDirectory: string, grant: NewEdge): Promise<void> {
  await makeDirectory(join(siteDirectory, devFleetFolder));
  await replaceFile(openOsDisk(siteDirectory), grantPath, utf8(JSON.stringify(grant)));
}

/** Returns undefined if none was saved. */
export async function readDevGrant(siteDirectory: string): Promise<NewEdge | undefined> {
  const bytes = await readWholeFile(openOsDisk(siteDirectory), grantPath);
  return bytes && (JSON.parse(fromUtf8(bytes) ?? '') as NewEdge);
}
