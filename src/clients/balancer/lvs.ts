/**
 * LVS with direct routing, managed by keepalived. Both directors get the same file, and agree by VRRP which of them has
 * the shared address. A director passes packets on unchanged, and the nodes answer the clients directly. So TLS ends at
 * the nodes, and they see the address of each client.
 */
import { isIP } from 'node:net';
import type { Address } from '../../base/config/value.ts';
import { type Balancer, heading, indented, refuse, refuseSecondSite, type Settings, weightOf } from './balancer.ts';
import type { Pool, PoolNode } from './pool.ts';

export const lvs: Balancer = {
  service: 'keepalived',
  keepsDeadNodesMs: 0,
  checksHealth: true,
  isProxy: false,
  checkSettings: (settings) => {
    directorOf(settings);
    refuseSecondSite(settings);
  },
  render,
  checkCommand: async (file) => ['keepalived', '--config-test', '--use-file', file],
};

/** The policies that LVS offers, with the kernel's names for them. */
export const schedulers = { 'round-robin': 'rr', weighted: 'wrr', 'least-connections': 'wlc' } as const;

function directorOf(settings: Settings) {
  const { balancerListen: shared, balancerPolicy: policy, interface: device } = settings;
  if (shared === undefined || isIP(shared.host) !== 4 || shared.host === '0.0.0.0')
    refuse('LVS needs --listen with the IPv4 address that the directors share, such as 10.0.0.100:9000');
  if (device === undefined) refuse("LVS needs --interface with the directors' network interface, such as eth0");
  if (policy === 'object-hash') refuse('LVS sees only connections, so it cannot hash by object; use nginx or HAProxy');
  if (settings.balancerCert !== undefined || settings.balancerKey !== undefined)
    refuse('LVS passes TLS through; set tls-cert and tls-key on the nodes instead');
  const routerId = settings.routerId ?? (Number(shared.host.split('.')[3]) || 255);
  return { shared, device, routerId, scheduler: schedulers[policy] };
}

function render(pool: Pool, settings: Settings): string {
  const { shared, device, routerId, scheduler } = directorOf(settings);
  const advice = `On both directors, which must not be nodes:
  modprobe ip_vs
  sysctl -w net.ipv4.vs.expire_nodest_conn=1
On every node, with \`listen: 0.0.0.0:${shared.port}\`:
  sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
  ip address add ${shared.host}/32 dev lo`;
  return `${heading('lvs', pool, advice)}
global_defs {
    vrrp_version 3
    # The standby learns the open connections, so that they survive a failover.
    lvs_sync_daemon ${device} inst copyset id ${routerId}
}

vrrp_instance copyset {
    # The directors are equal, and one that returns leaves the address where it is.
    state BACKUP
    nopreempt
    interface ${device}
    virtual_router_id ${routerId}
    advert_int 0.5
    virtual_ipaddress {
        ${shared.host}/32
    }
}

virtual_server ${shared.host} ${shared.port} {
    protocol TCP
    lvs_method DR
    lvs_sched ${scheduler}
    delay_loop 2
    connect_timeout 5
    retry 1
    delay_before_retry 1
    # A new node is used only after it has passed a check.
    alpha
${pool.nodes.map((node) => indented(4, realServer(node, shared, settings))).join('\n')}
}
`;
}

function realServer(node: PoolNode, shared: Address, settings: Settings): string[] {
  const { name, address, health, isDrained } = node;
  if (address.port !== shared.port)
    refuse(`direct routing cannot change ports, but ${name} listens at port ${address.port}, not ${shared.port}`);
  if (isIP(address.host) !== 4 || address.host.startsWith('127.'))
    refuse(`LVS cannot reach ${name} at ${address.host}; set \`listen: 0.0.0.0:${shared.port}\` there`);
  // LVS has no backup servers, so a node that can only serve reads has to pass the check.
  const check = health && [
    '    HTTP_GET {',
    `        connect_ip ${health.host}`,
    `        connect_port ${health.port}`,
    '        url {',
    '            path /readyz?readonlycode=200',
    '            status_code 200',
    '        }',
    '    }',
  ];
  return [
    `# ${name}`,
    `real_server ${address.host} ${address.port} {`,
    `    weight ${isDrained ? 0 : weightOf(node, settings)}`,
    ...(check ?? ['    TCP_CHECK {', '    }']),
    '}',
  ];
}
