/** Tries the keys of a data directory on the ports of a node, as a thief would. */
import { get } from 'node:https';
import { connect } from 'node:net';
import { readDataKey } from '../../../src/store/access/data-key.ts';
import { nodeSecretOf } from '../../../src/store/cluster/cluster-secret.ts';
import { parseAddress } from '../../../src/store/managed-etcd/addresses.ts';
import { invitationIdentity, parseInvitation } from '../../../src/store/managed-etcd/admission/invitation.ts';
import { type Entrance, siteEntrance } from '../../../src/store/managed-etcd/site-calls.ts';
import { nodeIdentity, tlsClient } from '../../../src/store/rpc/handshake.ts';
import { nodeCredentials } from '../../../src/store/startup/site/authority.ts';
import { openCatalogOfNode } from '../../../src/store/startup/site/site-catalog.ts';
import { readSiteKey, withSiteKey } from '../../../src/store/startup/site/site-key.ts';
import type { Machine, ManagedSite } from './managed-site.ts';

type Certificate = { readonly certificate: string | Uint8Array; readonly key: string | Uint8Array };
type Keys = { readonly certificate: Certificate; readonly entrances: readonly Entrance[] };

export const allLocks = ['etcd client', 'etcd peer', 'copyset-node', 'copyset-site', 'copyset-invitation'];

export async function keysOf({ directory }: Machine, site: ManagedSite): Promise<Keys> {
  const siteKey = await readSiteKey(directory);
  const kv = await openCatalogOfNode(directory);
  const dataKey = await readDataKey(kv, site.rootKey.secretAccessKey, {});
  await kv.close();
  const entrances = [
    { identity: nodeIdentity, secret: withSiteKey(nodeSecretOf(dataKey ?? ''), siteKey) },
    siteEntrance(siteKey),
    { identity: invitationIdentity, secret: parseInvitation(site.invitation).secret },
  ];
  return { certificate: await nodeCredentials(siteKey, []), entrances };
}

/** Returns those of `allLocks` that the keys open. */
export async function openedBy({ certificate, entrances = [] }: Partial<Keys>, machine: Machine): Promise<string[]> {
  const { self } = await machine.file();
  const opened: string[] = [];
  for (const port of ['client', 'peer'] as const)
    if (await answersHttps(self[port], certificate)) opened.push(`etcd ${port}`);
  for (const entrance of entrances) if (await acceptsSecret(self.address, entrance)) opened.push(entrance.identity);
  return opened;
}

/** The client does not verify the server, so only the server can refuse. */
function answersHttps(address: string, given: Certificate | undefined): Promise<boolean> {
  const pems = given && { cert: Buffer.from(given.certificate), key: Buffer.from(given.key) };
  return new Promise((resolve) => {
    const request = get(`https://${address}/version`, { ...pems, rejectUnauthorized: false, agent: false });
    request.on('response', (response) => response.resume().on('end', () => resolve(true)));
    request.on('error', () => resolve(false));
  });
}

function acceptsSecret(address: string, { secret, identity }: Entrance): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = tlsClient(secret, identity)(connect(parseAddress(address)), resolve);
  socket.on('error', () => resolve(false));
  return promise.finally(() => socket.destroy());
}
