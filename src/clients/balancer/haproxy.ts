/** HAProxy. The configuration is complete, and can also be loaded after another file. */
import { resolve } from 'node:path';
import { crc32 } from 'node:zlib';
import { address } from '../../base/config/value.ts';
import {
  type Balancer,
  checkProxySettings,
  heading,
  indented,
  nodeTls,
  proxyAddress,
  quoted,
  refuse,
  type Settings,
  trustedProxiesAdvice,
  weightOf,
} from './balancer.ts';
import type { Pool, PoolNode } from './pool.ts';

export const haproxy: Balancer = {
  service: 'haproxy',
  // After a reload, the old process checks no nodes, so it would not end the requests that wait for one that hangs.
  // The checks below need up to 13 s, and a node's lease lasts 4 s.
  keepsDeadNodesMs: 10_000,
  checksHealth: true,
  isProxy: true,
  checkSettings: (settings) => {
    checkProxySettings(settings);
    const { balancerCert: cert = '', balancerKey: key } = settings;
    if (key !== undefined && ![resolve(cert), resolve(`${cert}.key`)].includes(resolve(key)))
      refuse(`HAProxy reads the key from ${cert} or ${cert}.key. Link it there, and leave out --tls-key`);
  },
  render: (pool, settings) =>
    [heading('haproxy', pool, trustedProxiesAdvice), defaults, frontend(settings), backend(pool, settings)].join('\n'),
  checkCommand: async (file) => ['haproxy', '-c', '-f', file],
};

const defaults = `global
    # Makes downloads faster than the usual 16 KiB.
    tune.bufsize 131072

defaults
    mode http
    timeout connect 5s
    timeout http-request 30s
    timeout http-keep-alive 60s
    # These limit the time without any progress. Large transfers may take longer in total.
    timeout client 5m
    timeout server 5m
    # Repeats a failed connection at another node, or after a second if there is no other.
    retries 15
    option redispatch 1
    # A request whose client has left is not sent later.
    option abortonclose
    # After a reload, an idle connection gets one more response instead of being closed.
    option idle-close-on-response
`;

function frontend(settings: Settings): string {
  const { balancerCert: cert } = settings;
  return `frontend s3
    bind ${address.print(proxyAddress(settings))}${cert === undefined ? '' : ` ssl crt ${quoted(cert)}`}
    # These replace whatever the client sent, so that it cannot claim another address.
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
    default_backend copyset
`;
}

const methods = {
  'round-robin': ['balance roundrobin'],
  weighted: ['balance roundrobin'],
  'least-connections': ['balance leastconn'],
  'object-hash': ['balance uri path-only', 'hash-type consistent'],
} as const;

function backend(pool: Pool, settings: Settings): string {
  const tls = nodeTls(pool, settings);
  const verify = tls === undefined ? '' : ` ssl verify required ca-file ${tls.ca} verifyhost ${tls.name}`;
  const ids = new Set<number>();
  const main = pool.nodes.map((node) => {
    const weight = node.isDrained ? 0 : weightOf(node, settings);
    const id = takeId(node, ids);
    return `server ${node.name} ${address.print(node.address)} id ${id} weight ${weight}${checkOf(node)}`;
  });
  // The name of a node cannot contain a colon, so these names are free.
  const backups = pool.nodes.map((node) => `server ${node.name}:unready ${address.print(node.address)} backup`);
  return `backend copyset
${indented(4, methods[settings.balancerPolicy])}
    # Only the check on the metrics port decides whether a node is up. Do not add "observe layer7" or "retry-on 503",
    # because a healthy node answers 503 SlowDown to a client that sends too much. When a node is down, its open
    # requests end, so that clients can repeat them.
    timeout check 5s
    option httpchk
    http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host localhost
    default-server inter 2s fastinter 1s fall 2 rise 1 on-marked-down shutdown-sessions${verify}
${indented(4, main)}
    # The same nodes again, for the time when none is ready. A store that rejects writes can still serve reads.
    option allbackups
${indented(4, backups)}
`;
}

/** With a port of its own, the check uses plain HTTP even if the S3 API uses TLS. */
function checkOf({ address: { host }, health }: PoolNode): string {
  if (health === undefined) return '';
  return ` check${health.host === host ? '' : ` addr ${health.host}`} port ${health.port}`;
}

/**
 * HAProxy hashes objects to the ids of servers, which by default are their positions. Ids that follow from the names
 * keep the objects in place when another node leaves.
 */
function takeId({ name }: PoolNode, taken: Set<number>): number {
  let id = 1_000 + (crc32(name) % 1_000_000);
  while (taken.has(id)) id++;
  taken.add(id);
  return id;
}
