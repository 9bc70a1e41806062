/** Tells a site that `node init` has not given TLS, such as an older one, how to encrypt its traffic. */

import { isLoopback } from '../../../base/net/loopback.ts';
import { hostOf } from '../../../base/net/own-address.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import { notSet } from '../../../contracts/options/scope.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

/**
 * `endpoint` is the URL of this node's S3 API, and `addresses` are the node ports of all nodes. The value `off` is the
 * operator's choice, and gets no warning. Nor does HTTP in containers, whose clients come through a proxy or Service,
 * or in a site without its own etcd, which has no authority for `tls: site`.
 */
export function plainTrafficIssues(
  {
    settings = {},
    hasPeers = false,
    hasOwnEtcd,
  }: Pick<ServiceDependencies, 'settings' | 'hasPeers'> & { hasOwnEtcd: boolean },
  endpoint: string,
  addresses: readonly string[],
): Issue[] {
  const { protocol, hostname } = new URL(endpoint);
  if (protocol === 'https:') return [];
  const crossesNetwork = addresses.length > 1 && !addresses.map(hostOf).every(isLoopback);
  const findings = [
    settings.tls === notSet &&
      hasOwnEtcd &&
      !hasPeers &&
      !isLoopback(hostname) &&
      'The S3 API uses plain HTTP. Set `tls: site`, after which clients need https:// and the file tls/authority.pem ' +
        'of a data directory; or set `tls: off` to keep HTTP.',
    settings['encrypt-blocks'] === 'auto' &&
      crossesNetwork &&
      'Large blocks cross between the nodes readable. Set `encrypt-blocks: on`, or `off` to keep that.',
  ].filter((finding) => finding !== false);
  if (findings.length === 0) return [];
  return [issue('node.unencrypted', {}, `${findings.join(' ')} Do so on every node, and restart one at a time.`)];
}
