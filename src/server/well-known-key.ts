/** Warns if the secret of the root key is one that attackers try first, and other machines can use it. */

import type { CallOptions } from '../base/async/abort.ts';
import { address } from '../base/config/value.ts';
import { throwIfBug } from '../base/errors.ts';
import { isLoopback } from '../base/net/loopback.ts';
import { type Issue, issue } from '../contracts/admin/issues.ts';
import { isWellKnown } from '../contracts/s3/access-key-syntax.ts';
import type { AccessKey } from '../store/access/credentials.ts';
import type { Feature, Host, Report } from '../store/admin/feature.ts';
import { groupKey } from '../store/catalog/records/group.ts';
import type { ServerOptions } from './running-server.ts';

type Listeners = Pick<ServerOptions, 'listen' | 'adminListen' | 'nodeListen' | 'nodeAddress' | 'trustedProxies'>;

/** `nodeHost` is the host that a node has chosen for itself. It is undefined for a store on one machine. */
type Ports = { readonly nodeHost: string | undefined; readonly siteHost?: string | undefined };

/** The port of the metrics does not count, because the key opens nothing there. */
export function wellKnownKeyIssue(key: AccessKey, options: Listeners, ports: Ports): Issue | undefined {
  if (!isWellKnown(key.accessKeyId, key.secretAccessKey)) return undefined;
  const { listen, adminListen, nodeListen, nodeAddress, trustedProxies = [] } = options;
  const hosts = {
    'the S3 API': listen.host,
    'the admin API': adminListen.host,
    'the port for other nodes': ports.nodeHost && (nodeListen?.host ?? (nodeAddress ? '0.0.0.0' : ports.nodeHost)),
    'the port for other sites': ports.siteHost,
  };
  const open = Object.entries(hosts).flatMap(([name, host]) => (host === undefined || isLoopback(host) ? [] : name));
  if (open.length === 0 && trustedProxies.length === 0) return undefined;
  const message =
    `The secret of the root key is well known, and other machines can reach ${open.join(' and ') || 'a proxy'}. ` +
    'Anyone there can read and delete all data. Unless this store is only for tests, replace the root key as ' +
    'docs/operating/replace-secrets.md describes.';
  return issue('root_key.well_known', {}, message);
}

export function reportWellKnownKey({ options, account, cluster, storage }: Host<ServerOptions>): Feature {
  const ownReport = async (call: CallOptions): Promise<Report> => {
    const { key } = account.current;
    if (!isWellKnown(key.accessKeyId, key.secretAccessKey)) return { fields: {} };
    // Only a site in a group opens its port for other sites. This report must work while the catalog fails.
    const group = options.siteListen && (await storage.context.kv.get(groupKey, call).catch(throwIfBug));
    const nodeHost = cluster && (address.read(cluster.address ?? '')?.host ?? options.listen.host);
    const found = wellKnownKeyIssue(key, options, { nodeHost, siteHost: group ? options.siteListen?.host : undefined });
    return { fields: {}, issues: found === undefined ? [] : [found] };
  };
  return { service: {}, report: (_, call) => ownReport(call), ownReport };
}
