/** Checks the options that only a site with its own etcd has: `node-peers` and `tls: site`. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { printAddress } from '../base/config/value.ts';
import { CopysetError } from '../base/errors.ts';
import { parseSiteKey } from '../contracts/admin/site-key.ts';
import { managedCatalog } from '../contracts/options/values.ts';
import type { PeerSettings, SiteTls } from '../store/managed-etcd/start-node.ts';
import type { ServerValues } from './options/table.ts';
import type { ServerOptions } from './running-server.ts';

export function managedOptions(values: ServerValues): Pick<ServerOptions, 'catalog' | 'peerSettings' | 'siteTls'> {
  const catalog = values.catalog ?? (values.nodePeers.length > 0 ? managedCatalog : undefined);
  const isManaged = catalog === managedCatalog;
  // A node keeps the site's authority when its catalog moves to an external database.
  if ((values.tls ?? 'off') !== 'off' && !isManaged && !existsSync(resolve(values.dir, 'site.json')))
    refuse('`tls` needs a site that runs its own etcd. Run `copyset node init`, or set tls-cert and tls-key');
  return { catalog, peerSettings: isManaged ? peerSettingsOf(values) : undefined, siteTls: siteTlsOf(values) };
}

function peerSettingsOf(values: ServerValues): PeerSettings | undefined {
  const {
    nodePeers,
    nodeAddress,
    siteKey,
    firstRootAccessKeyId: accessKeyId,
    firstRootSecretKey: secretAccessKey,
  } = values;
  if (nodePeers.length === 0) return undefined;
  if (siteKey === undefined)
    refuse('node-peers also needs site-key. Give all nodes the same one, from `openssl rand -hex 32`');
  if (nodeAddress === undefined) refuse("node-peers also needs node-address, which is this node's entry in that list");
  const firstRootKey = accessKeyId && secretAccessKey ? { accessKeyId, secretAccessKey } : undefined;
  if (firstRootKey === undefined && (accessKeyId ?? secretAccessKey) !== undefined)
    refuse('set both first-root-access-key-id and first-root-secret-key, or neither');
  return {
    peers: nodePeers.map(printAddress),
    self: printAddress(nodeAddress),
    siteKey: parseSiteKey(siteKey, 'site-key'),
    firstRootKey,
  };
}

function siteTlsOf(values: ServerValues): SiteTls | undefined {
  const { tls, tlsNames, hostDomains, listen, adminListen, s3Url, consoleUrl } = values;
  if (tls === undefined || tls === 'off')
    return tlsNames.length === 0 ? undefined : refuse('tls-names also needs `tls: site`');
  // `node init` writes `tls: site` by itself, so a certificate that the operator adds later takes precedence.
  if ((values.tlsCert ?? values.tlsKey) !== undefined)
    return tls === 'site' ? undefined : refuse(`set either \`tls: ${tls}\`, or tls-cert and tls-key`);
  const ofUrls = [s3Url, consoleUrl].flatMap((url) => (url ? new URL(url).hostname.replace(/^\[|\]$/g, '') : []));
  const ofBuckets = hostDomains.flatMap((domain) => [domain, `*.${domain}`]);
  const names = [...tlsNames, ...ofUrls, ...ofBuckets, listen.host, adminListen.host];
  return { path: resolve(values.dir, 'tls/server.pem'), names };
}

function refuse(message: string): never {
  throw new CopysetError('request.invalid', message);
}
