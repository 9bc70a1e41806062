/** Lets a node keep what it got from `node init` or `node join` after its catalog has moved to an external database. */
import type { Address } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import type { NodeOptions } from '../cluster/open-node.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { loadRootKey, readRootKey } from '../startup/directory/root-key.ts';
import { readStoreFile } from '../startup/directory/store-file.ts';
import { findSiteFile } from '../startup/site/site-file.ts';
import { checkPortIsFree, parseAddress } from './addresses.ts';

/** Fills in the root key and the node port, for which firewalls are already open. Configured values win. */
export async function withFormerSettings(options: NodeOptions): Promise<NodeOptions> {
  const { own, rootKey, nodeListen, nodeAddress } = options;
  const file = await findSiteFile(own.path);
  if (file === undefined) return options;
  const hasStoredKey = rootKey === undefined && (await readRootKey(own.home)) !== undefined;
  return {
    ...options,
    rootKey: hasStoredKey ? await loadRootKey({ ...own, volumes: [] }) : rootKey,
    nodeListen: nodeListen ?? (nodeAddress === undefined ? await formerPort(file.self.address) : undefined),
  };
}

/** A machine that no longer has the address keeps only the port. */
function formerPort(address: string): Promise<Address> {
  const { host, port } = parseAddress(address);
  return checkPortIsFree({ host, port: 0 }, 'this node').then(
    () => ({ host, port }),
    () => ({ host: host.includes(':') ? '::' : '0.0.0.0', port }),
  );
}

/** Rejects with `precondition_failed` if the node last started with an external database. It answers no site calls. */
export async function refuseFormerNode(directory: string, advice: string): Promise<void> {
  const { catalog = managedCatalog } = (await readStoreFile(openOsDisk(directory))) ?? {};
  if (catalog === managedCatalog) return;
  const problem = `The catalog was moved to ${catalog}, so this site no longer runs its own etcd`;
  throw new CopysetError('precondition_failed', `${problem}. ${advice}`);
}
