/**
 * Prepares and changes the data directory of a node with managed etcd. `initSite` and `joinSite` of that module create
 * the node itself.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Address } from '../../base/config/value.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import { systemRandom } from '../../base/random.ts';
import { newSiteKey } from '../../contracts/admin/site-key.ts';
import type { NodePlace } from '../managed-etcd/addresses.ts';
import { boundAddresses, checkPortIsFree, freePort } from '../managed-etcd/addresses.ts';
import { inviteCall } from '../managed-etcd/admission/calls.ts';
import type { NewNode } from '../managed-etcd/admission/check-machine.ts';
import { inspectDirectory, refuseRunningServer } from '../managed-etcd/admission/check-machine.ts';
import type { Invited } from '../managed-etcd/admission/invitation.ts';
import { refuseFormerNode } from '../managed-etcd/former-node.ts';
import { saveNewAddresses } from '../managed-etcd/moving/new-addresses.ts';
import { callNode, siteEntrance } from '../managed-etcd/site-calls.ts';
import { lastingCopies } from '../startup/bucket-defaults.ts';
import { readOfflineStore } from '../startup/catalog/offline-catalog.ts';
import { actAs, becomeFileOwner } from '../startup/directory/file-owner.ts';
import { readSiteFile } from '../startup/site/site-file.ts';
import { findNextSiteKey, readSiteKey, saveNextSiteKey } from '../startup/site/site-key.ts';

/**
 * Rejects with `not_serving` unless the node of this data directory is running. It needs the site key, so only a user
 * who can read the directory can invite.
 */
export async function requestInvitation(directory: string, call: CallOptions): Promise<Invited> {
  const { name, address } = (await readSiteFile(directory)).self;
  try {
    return await callNode({ ...siteEntrance(await readSiteKey(directory)), address }, inviteCall, undefined, call);
  } catch (cause) {
    if (!isCopysetError(cause, 'node.unreachable')) throw cause;
    await refuseFormerNode(directory, 'To add a node, start it with the same catalog and root key');
    const advice = 'Start it, or run this command on another node';
    throw new CopysetError('not_serving', `Node ${name} does not answer at ${address}. ${advice}`, { cause });
  }
}

/** Stores a site key for the next start. Without `entered`, that is the key that is waiting already, or a new one. */
export async function stageSiteKey(directory: string, entered: string | undefined) {
  await becomeFileOwner(directory);
  const { self, record } = await readSiteFile(directory);
  const siteKey = entered ?? (await findNextSiteKey(directory)) ?? newSiteKey(systemRandom);
  await saveNextSiteKey(directory, siteKey);
  const otherNodes = record.nodes.flatMap(({ id, name }) => (id === self.id ? [] : name));
  return { node: self.name, siteKey, otherNodes };
}

/** Tells the node where to look for its site at its next start. Returns the addresses with their ports. */
export async function reconnectNode(directory: string, addresses: readonly string[]): Promise<string[]> {
  await becomeFileOwner(directory);
  return await saveNewAddresses(directory, addresses);
}

/** Whether the directory has the store of a single server that would not keep this number of copies as a node. */
export async function wouldForgetCopies(
  { directory, owner }: Pick<NewNode, 'directory' | 'owner'>,
  copies: number | undefined,
): Promise<boolean> {
  const { store } = await inspectDirectory(directory);
  if (store?.initialised !== true || store.catalog !== undefined) return false;
  await refuseRunningServer(directory);
  using _ = actAs(owner);
  const entry = await readOfflineStore(directory);
  return entry === undefined || lastingCopies(entry) !== copies;
}

type Listeners = { readonly listen: Address; readonly metricsListen: Address };

/**
 * Nodes that share a machine cannot all have the default port for metrics. Returns another address if this one needs
 * it.
 */
export async function placeMetrics(
  place: NodePlace,
  { listen, metricsListen }: Listeners,
): Promise<Address | undefined> {
  const isFree = () =>
    checkPortIsFree(metricsListen, 'metrics').then(
      () => true,
      () => false,
    );
  if (!isLoopback(place.bind.host) && (await isFree())) return undefined;
  const host = isLoopback(place.bind.host) ? place.bind.host : metricsListen.host;
  const taken = [listen, ...Object.values(boundAddresses(place))].map(({ port }) => port);
  return { host, port: await freePort(host, taken) };
}
