/** Finds out which servers of the catalog's database share a machine with which nodes. */
import type { CatalogDatabase } from '../admin/catalog-database.ts';
import type { NodeState } from '../catalog/nodes.ts';
import { machineAddresses, resolveHost } from '../cluster/node-address.ts';
import type { NodeReport } from '../cluster/node-calls.ts';
import type { Site } from '../cluster/site.ts';
import { type DatabaseMember, type DatabaseMembers, hostOf } from '../kv/members.ts';

/** `reports` has the other nodes that have answered. The machines of the rest are known from their heartbeats. */
export async function locateMembers(
  { members, ...database }: DatabaseMembers,
  site: Pick<Site, 'name' | 'nodes'>,
  reports: ReadonlyMap<string, Pick<NodeReport, 'addresses'>>,
): Promise<CatalogDatabase> {
  const addressesOf = ({ name }: NodeState) => (name === site.name ? machineAddresses() : reports.get(name)?.addresses);
  const machines = site.nodes.map((node) => ({ name: node.name, hosts: hostsOf(node, addressesOf(node)) }));
  // With such a URL, each node uses the member on its own machine, so the URL of this node says nothing about the rest.
  const isLocalUrl = members.every(({ isInUrl, address }) => !isInUrl || isLocalhost(hostOf(address)));
  const locate = async ({ hosts, ...member }: DatabaseMember) => {
    const resolved = (await Promise.all(hosts.map(resolveHost))).flat();
    const known = new Set([...hosts, ...resolved].filter((host) => !isLocalhost(host)).map(machineName));
    const byHost = machines.filter((machine) => !machine.hosts.isDisjointFrom(known));
    // If all nodes are on one machine, the failure of a node means that of a process.
    const shares = (machine: (typeof machines)[number]) =>
      machine.name === member.name || (byHost.length < machines.length && byHost.includes(machine));
    return { ...member, isInUrl: member.isInUrl || isLocalUrl, nodes: machines.filter(shares).map(({ name }) => name) };
  };
  return { ...database, members: await Promise.all(members.map(locate)) };
}

function hostsOf({ name, heartbeat }: NodeState, addresses: readonly string[] = []): ReadonlySet<string> {
  const { address = '', endpoint = '', machine = name } = heartbeat;
  const hosts = [name, machine, hostOf(address), hostOf(URL.parse(endpoint)?.host ?? ''), ...addresses];
  return new Set(hosts.filter((host) => host !== '').map(machineName));
}

/** These names mean another machine on every machine. */
function isLocalhost(host: string): boolean {
  return ['localhost', '127.0.0.1', '::1', '0.0.0.0', '::'].includes(host);
}

/** Returns an IP address as it is, and a host name without its domain. */
function machineName(host: string): string {
  return /^[\d.]+$|:/.test(host) ? host : host.toLowerCase().replace(/\..*/, '');
}
