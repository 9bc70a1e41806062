/** nginx. The configuration belongs in its `http` section, usually as a file in /etc/nginx/conf.d. */
import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { memoize } from '../../base/collections/memoize.ts';
import { address } from '../../base/config/value.ts';
import {
  type Balancer,
  checkProxySettings,
  heading,
  indented,
  nodeTls,
  proxyAddress,
  quoted,
  refuseSecondSite,
  type Settings,
  trustedProxiesAdvice,
  weightOf,
} from './balancer.ts';
import type { Pool, PoolNode } from './pool.ts';

export const nginx: Balancer = {
  service: 'nginx',
  keepsDeadNodesMs: 0,
  checksHealth: false,
  isProxy: true,
  checkSettings: (settings) => {
    checkProxySettings(settings);
    refuseSecondSite(settings);
  },
  render: (pool, settings) =>
    [heading('nginx', pool, trustedProxiesAdvice), upstream(pool, settings), server(pool, settings)].join('\n'),
  // nginx can check only a whole configuration, so the file gets a small one around it.
  checkCommand: async (file, folder) => {
    const kinds = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
    const paths = kinds.map((kind) => `${kind}_temp_path ${kind};`).join(' ');
    const main = join(folder, 'main.conf');
    // The default user of some builds has a group that does not exist. The check starts no workers.
    const user = process.platform === 'linux' && process.getuid?.() === 0 ? 'user root;' : '';
    const http = `http { access_log off; ${paths} include ${quoted(file)}; }`;
    await writeFile(main, `${user} pid nginx.pid; events {} ${http}`);
    return ['nginx', '-t', '-q', '-e', 'stderr', '-p', folder, '-c', main, '-g', 'error_log stderr;'];
  },
};

/**
 * At a reload, nginx closes all idle connections at once. A client with several of them can then fail twice in a row.
 * Since version 1.27.4, `keepalive_min_timeout` prevents that, but older versions reject the directive.
 * `--watch` renders every two seconds with the same settings, so nginx is asked only once for them.
 */
const idleDirectiveFor = memoize<Settings, string>(() => {
  const { stderr } = spawnSync('nginx', ['-v'], { timeout: 10_000 });
  const [, version = '0'] = /nginx\/([\d.]+)/.exec(String(stderr)) ?? [];
  const isSupported = version.localeCompare('1.27.4', 'en', { numeric: true }) >= 0;
  return `${isSupported ? '' : '# '}keepalive_min_timeout 10s;`;
});

const methods = {
  'round-robin': undefined,
  weighted: undefined,
  'least-connections': 'least_conn;',
  'object-hash': 'hash $uri consistent;',
} as const;

function upstream({ nodes }: Pool, settings: Settings): string {
  const line = (node: PoolNode, parameters: string) =>
    `server ${address.print(node.address)} ${parameters}; # ${node.name}`;
  const main = nodes.map((node) =>
    line(node, `weight=${weightOf(node, settings)} ${node.isDrained ? 'down' : 'max_fails=3 fail_timeout=10s'}`),
  );
  const backups = [
    '# The same nodes again, for the time when nginx has left all of them out. The first that returns is used at once.',
    ...nodes.map((node) => line(node, 'backup max_fails=0')),
  ];
  const lines = [
    'zone copyset 1m; # All workers share what they know about the nodes.',
    methods[settings.balancerPolicy],
    '# nginx has no health checks. It leaves a node out for 10 seconds after three failed connections or timeouts.',
    ...main,
    // nginx allows no backup servers together with hashing.
    ...(settings.balancerPolicy === 'object-hash' ? [] : backups),
    'keepalive 64;',
    'keepalive_timeout 20s; # Copyset closes idle connections after 30 seconds.',
  ];
  return `upstream copyset {\n${indented(4, lines)}\n}\n`;
}

function server(pool: Pool, settings: Settings): string {
  const { balancerCert: cert, balancerKey: key = cert } = settings;
  const listen = [
    `listen ${address.print(proxyAddress(settings))}${cert === undefined ? '' : ' ssl'};`,
    cert && `ssl_certificate ${quoted(cert)};`,
    key && `ssl_certificate_key ${quoted(key)};`,
    cert && 'ssl_protocols TLSv1.2 TLSv1.3;',
    '# This keeps a reload from closing connections that clients are about to use. It needs nginx 1.27.4.',
    idleDirectiveFor(settings),
  ];
  const tls = nodeTls(pool, settings);
  const pass =
    tls === undefined
      ? ['proxy_pass http://copyset;']
      : [
          'proxy_pass https://copyset;',
          'proxy_ssl_protocols TLSv1.2 TLSv1.3;',
          'proxy_ssl_verify on;',
          'proxy_ssl_verify_depth 4;',
          `proxy_ssl_trusted_certificate ${tls.ca};`,
          `proxy_ssl_name ${tls.name};`,
        ];
  return `server {
${indented(4, listen)}

    # Objects can have any size and are passed on while they arrive.
    client_max_body_size 0;
    proxy_request_buffering off;
    proxy_buffering off;
    # The usual 8 KiB halve the speed of downloads.
    proxy_buffer_size 256k;
    proxy_buffers 8 256k;
    proxy_busy_buffers_size 512k;

    # These limit the time without any progress. Large transfers may take longer in total.
    client_body_timeout 5m;
    send_timeout 5m;
    proxy_send_timeout 5m;
    proxy_read_timeout 5m;
    proxy_connect_timeout 2s;

    # Names of metadata may contain underscores and dots.
    underscores_in_headers on;
    ignore_invalid_headers off;
    # Objects must arrive as they are stored.
    gzip off;

    location / {
${indented(8, pass)}
        # Signatures cover the host and the path, so both must stay as the client sent them.
        proxy_set_header Host $http_host;
        # These replace whatever the client sent, so that it cannot claim another address.
        proxy_set_header X-Forwarded-For $remote_addr;
        proxy_set_header X-Forwarded-Proto $scheme;
        # A node that is not ready then closes the connection, so nginx tries the next one and counts a failure.
        proxy_set_header X-Copyset-If-Not-Ready close;
        proxy_http_version 1.1;
        proxy_set_header Connection "";
        # Do not add http_503. A healthy node answers 503 SlowDown to a client that sends too much, and nginx would
        # then leave that node out for all clients.
        proxy_next_upstream error timeout;
    }
}
`;
}
