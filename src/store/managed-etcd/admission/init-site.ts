/**
 * Creates a site with one node, from nothing or from the store of a stopped single server:
 *
 * 1. It checks the machine, without changing it.
 * 2. It founds a cluster, and writes the keys and site.json. That file has a flag, so that no server starts with it.
 * 3. It creates the store in etcd, or moves the catalog there. Then store.json names the new catalog.
 * 4. It writes the site record with an invitation, and removes the flag.
 *
 * A failure before store.json has changed removes the new files, and a single server can start as before. After that,
 * and after a crash at any point, the command is repeated. The volumes of a new store are created at its first start.
 */
import { existsSync } from 'node:fs';
import { rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import type { JobProgress } from '../../../contracts/admin/contract.ts';
import { newSiteKey } from '../../../contracts/admin/site-key.ts';
import { refuseUnexpandedSecret } from '../../../contracts/options/unexpanded.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { AccessKey } from '../../access/credentials.ts';
import { findSiteRecord, type SiteNode, writeSiteRecord } from '../../catalog/records/site.ts';
import { defaultName } from '../../cluster/open-node.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Kv } from '../../kv/kv.ts';
import { migrateCatalog } from '../../startup/catalog/offline-catalog.ts';
import { actAs, makeDirectoryFor } from '../../startup/directory/file-owner.ts';
import { newAccessKey, readRootKey, writeRootKey } from '../../startup/directory/root-key.ts';
import { readStoreFile, writeStoreFile } from '../../startup/directory/store-file.ts';
import { openOrCreateStore } from '../../startup/prepare-node.ts';
import type { StoreSettings } from '../../startup/prepare-store.ts';
import { nodeCredentials } from '../../startup/site/authority.ts';
import { openSiteCatalog } from '../../startup/site/site-catalog.ts';
import { findSiteFile, type SiteFile, writeSiteFile } from '../../startup/site/site-file.ts';
import { writeSiteKey } from '../../startup/site/site-key.ts';
import { placesAbove } from '../../startup/volumes/volumes.ts';
import { type NodePlace, parseAddress, placeNode } from '../addresses.ts';
import { type EtcdHost, hasMemberData, runEtcd } from '../etcd-process.ts';
import { type EtcdProgram, findEtcd } from '../etcd-program.ts';
import { foundCluster, untilAnswering } from '../found-cluster.ts';
import { lockSiteFile } from '../managed-node.ts';
import {
  checkDisks,
  checkPorts,
  type Found,
  inspectDirectory,
  type NewNode,
  refuseRunningServer,
} from './check-machine.ts';
import { type Invited, newInvitation, printInvitation } from './invitation.ts';

export type InitOptions = NewNode &
  StoreSettings & {
    /** By default, a new key is generated. */
    readonly siteKey?: string | undefined;
    /** By default, the key of the existing store, or a new one. It is stored in the data directory. */
    readonly rootKey?: AccessKey | undefined;
    /** Reports how far the catalog of an existing store has been moved. */
    readonly onProgress?: (progress: JobProgress) => void;
  };

export type NewSite = Invited & { readonly self: SiteNode; readonly rootKey: AccessKey; readonly hadStore: boolean };

type Plan = InitOptions &
  Found & { readonly program: EtcdProgram; readonly place: NodePlace; readonly rootKey: AccessKey };

/** What steps 2 and 3 may add to the data directory. */
const ownNames = ['site.json', 'etcd', 'etcd-tls', 'site-key', 'root-key.json', 'site.lock'];

/** etcd has stopped again when this settles. Rejects with `already_exists` if the directory is a node already. */
export async function initSite(options: InitOptions, call: CallOptions = {}): Promise<NewSite> {
  const { directory, owner } = options;
  const plan = await check(options);
  const newDirectories = [directory, ...placesAbove(directory)].filter((path) => !existsSync(path));
  const newFiles = ownNames.map((name) => join(directory, name)).filter((path) => !existsSync(path));
  await makeDirectoryFor(directory, owner);
  await using locked = new AsyncDisposableStack();
  try {
    using _ = actAs(owner);
    await lockSiteFile(locked, directory);
    if ((await findSiteFile(directory))?.self.id !== plan.site?.self.id)
      throw new CopysetError('conflict', `Another command has just made ${directory} a node`);
    return await create(plan, call).catch(async (error: unknown) => {
      if ((await readStoreFile(openOsDisk(directory)))?.catalog !== managedCatalog)
        for (const path of newFiles) await rm(path, { recursive: true, force: true });
      throw error;
    });
  } catch (error) {
    await locked.disposeAsync();
    // A directory that is not empty stays.
    for (const path of newDirectories) await rmdir(path).catch(() => undefined);
    throw error;
  }
}

async function check(options: InitOptions): Promise<Plan> {
  const { directory } = options;
  const { store, site } = await inspectDirectory(directory);
  refuseNode(directory, { store, site });
  await refuseRunningServer(directory);
  const program = await findEtcd();
  await checkDisks(options, store?.storeId);
  const place = await placeNode(options, { previous: site?.self, others: [] });
  await checkPorts(options, place);
  return { ...options, store, site, program, place, rootKey: await rootKeyFor(options, store?.initialised === true) };
}

/** An existing store must keep its root key, because that protects the secrets of all other access keys. */
async function rootKeyFor({ directory, rootKey: given }: InitOptions, hasStore: boolean): Promise<AccessKey> {
  const stored = await readRootKey(openOsDisk(directory));
  const key = given ?? stored;
  if (!hasStore) {
    refuseUnexpandedSecret(given?.secretAccessKey);
    return key ?? newAccessKey(systemRandom);
  }
  if (key === undefined) {
    const advice = "Name the server's file with --config, or give --root-access-key-id and --root-secret-key-file";
    throw new CopysetError('request.invalid', `${directory} has a store, but not its root key. ${advice}`);
  }
  if (stored === undefined || stored.secretAccessKey === key.secretAccessKey) return key;
  const advice = 'Leave out the options for the root key, or move that file away if the server no longer uses it';
  throw new CopysetError('request.invalid', `${directory}/root-key.json has another root key. ${advice}`);
}

function refuseNode(directory: string, { store, site }: Found): void {
  const catalog = store === undefined ? site && managedCatalog : store.catalog;
  if (catalog === undefined || (catalog === managedCatalog && site?.isFounding === true)) return;
  throw new CopysetError(
    'already_exists',
    catalog === managedCatalog
      ? `${directory} is a node of a site already. \`copyset node invite\` prints an invitation for more nodes`
      : `The catalog of ${directory} is at ${catalog}. Only a new store or a single server can become a first node`,
  );
}

async function create(plan: Plan, call: CallOptions): Promise<NewSite> {
  const { directory, program, place, rootKey, siteKey = newSiteKey(systemRandom) } = plan;
  await using stack = new AsyncDisposableStack();
  const name = plan.nodeName ?? plan.store?.node ?? defaultName();
  const self = { name, id: hex(systemRandom.bytes(8)), directory, ...place.addresses };
  const tls = await nodeCredentials(siteKey, [parseAddress(self.peer).host]);
  const host = { program, directory, self, tls, bindHost: place.bind.host, log: silentLog };
  const { cluster, member } = await startCluster(stack, host, plan, call);
  const first = { nodes: [self], replacedClusters: [] };
  const file = { self, cluster, member, voters: [self.client], record: first, etcdVersion: program.version };
  await writeSiteKey(directory, siteKey);
  await writeSiteFile(directory, { ...file, isFounding: true });
  const kv = stack.adopt(await openSiteCatalog({ cluster, voters: () => file.voters, tls }), (open) => open.close());
  const hadStore = plan.store?.initialised === true;
  await (hadStore ? moveStore(plan, call) : createStore(kv, { ...plan, node: name }, call));
  await writeRootKey(openOsDisk(directory), rootKey);
  const invitation = newInvitation();
  const record = { ...first, invitation, replacedClusters: (await findSiteRecord(kv, call))?.replacedClusters ?? [] };
  await writeSiteRecord(kv, record, call);
  await plan.configure?.(place);
  await writeSiteFile(directory, { ...file, record });
  return { ...printInvitation(invitation, siteKey, [self.address]), self, rootKey, hadStore };
}

/** Continues with the cluster of an interrupted attempt if that may have the only usable catalog. */
async function startCluster(
  stack: AsyncDisposableStack,
  host: EtcdHost,
  { store, site }: Found,
  call: CallOptions,
): Promise<Pick<SiteFile, 'cluster' | 'member'>> {
  const folder = site?.isFounding === true ? site.member?.folder : undefined;
  if (site === undefined || store?.catalog !== managedCatalog) {
    if (folder !== undefined) await rm(join(host.directory, folder), { recursive: true, force: true });
    return stack.adopt(await foundCluster(host, call), (founded) => founded.stop());
  }
  if (folder === undefined || !(await hasMemberData(host.directory, folder)))
    throw new CopysetError(
      'not_found',
      `The catalog was moved to ${host.directory}/${folder}, which is gone. Put it back`,
    );
  await untilAnswering(
    stack.adopt(await runEtcd({ ...host, folder, flags: [] }), (etcd) => etcd.stop()),
    host,
    call,
  );
  return site;
}

async function moveStore({ directory, onProgress }: Plan, call: CallOptions): Promise<void> {
  let last: JobProgress | undefined;
  for await (last of migrateCatalog(directory, { from: undefined, to: managedCatalog }, call)) onProgress?.(last);
  if (last?.state !== 'done')
    throw new CopysetError('precondition_failed', `The catalog was not moved to etcd: ${last?.error}`);
}

async function createStore(kv: Kv, plan: Plan & { readonly node: string }, call: CallOptions): Promise<void> {
  const { directory: path, volumes: initialVolumes } = plan;
  const own = {
    home: openOsDisk(path),
    path,
    initialVolumes,
    clock: systemClock,
    random: systemRandom,
    log: silentLog,
  };
  const { id } = await openOrCreateStore(kv, { ...plan, own, catalog: managedCatalog }, call);
  await writeStoreFile(own.home, { storeId: id, initialised: false, volumes: [], catalog: managedCatalog });
}
