/** Finds out which servers of the catalog's database share a machine with which nodes, and which each node uses. */

import { hostOf, resolveHost } from '../../../base/net/own-address.ts';
import type { CatalogDatabase, CatalogMember, CatalogUrl } from '../../../contracts/admin/catalog-database.ts';
import type { Heartbeat } from '../../catalog/records/lease.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';
import type { DatabaseMember, DatabaseMembers } from '../../kv/members.ts';

type SiteFacts = {
  /** The name of this node. */
  readonly name: string;
  readonly nodes: readonly { readonly name: string; readonly heartbeat: Omit<Heartbeat, 'count'> }[];
  /** The nodes that have answered, including this one. The machines of the rest are known from their heartbeats. */
  readonly reports: ReadonlyMap<string, Pick<NodeReport, 'addresses' | 'catalogAddresses' | 'isStarting'>>;
};

/** Returns the IP addresses of a host, or none if they are unknown. */
type Resolve = (host: string) => Promise<readonly string[]>;
type Machine = { readonly node: string; readonly hosts: ReadonlySet<string> };
type Located = DatabaseMember & Pick<CatalogMember, 'nodes' | 'isMachineUnknown'>;

export async function locateMembers(
  { members, ...database }: DatabaseMembers,
  site: SiteFacts,
  resolve: Resolve = resolveHost,
): Promise<CatalogDatabase> {
  const machines = site.nodes.map((node) => machineOf(node, site.reports.get(node.name)?.addresses));
  const nodeHosts = site.nodes.map(({ heartbeat }) => hostOf(heartbeat.address ?? ''));
  const isOneMachine = new Set(nodeHosts.map((host) => (host.startsWith('127.') ? 'localhost' : host))).size <= 1;
  const locate = async (member: DatabaseMember): Promise<Located> => {
    const byHost = await nodesAt(member.hosts, machines, resolve);
    // If all nodes are on one machine, the failure of a node means that of a process. Otherwise, an address that all of
    // them have, such as that of a bridge for containers, identifies no machine.
    const sharing = byHost?.length === machines.length ? undefined : byHost;
    const nodes = machines.map(({ node }) => node).filter((node) => node === member.name || sharing?.includes(node));
    return { ...member, nodes, isMachineUnknown: sharing === undefined && nodes.length === 0 && !isOneMachine };
  };
  const located = await Promise.all(members.map(locate));
  const running = [...site.reports].filter(
    ([, { isStarting }]) => isStarting !== true && database.managed === undefined,
  );
  const urls = await Promise.all(
    running.map(([node, { catalogAddresses: addresses = [] }]) =>
      followUrl({ node, addresses, isOneMachine }, located, resolve),
    ),
  );
  return {
    ...database,
    members: located.map(({ hosts: _hosts, addresses: _addresses, ...member }) => member),
    urls: urls.toSorted((left, right) => left.node.localeCompare(right.node)),
  };
}

function machineOf({ name, heartbeat }: SiteFacts['nodes'][number], addresses: readonly string[] = []): Machine {
  const { address = '', endpoint = '', machine = name } = heartbeat;
  const hosts = [name, machine, hostOf(address), hostOf(URL.parse(endpoint)?.host ?? ''), ...addresses];
  return { node: name, hosts: new Set(hosts.filter((host) => host !== '').map((host) => host.toLowerCase())) };
}

/** Returns the nodes on the machine that has these hosts, or undefined if the hosts do not identify a machine. */
async function nodesAt(
  hosts: readonly string[],
  machines: readonly Machine[],
  resolve: Resolve,
): Promise<string[] | undefined> {
  const having = (test: (host: string) => boolean) =>
    machines.filter((machine) => machine.hosts.values().some(test)).map(({ node }) => node);
  const names = hosts.filter((host) => !isLocalhost(host)).map((host) => host.toLowerCase());
  const addressesOfOne = async (name: string) => {
    const addresses = (await resolve(name)).filter((address) => !isLocalhost(address));
    const nodesAtAddresses = addresses.map((address) => having((host) => host === address).join()).filter(Boolean);
    // A name that leads to several machines says nothing about one member.
    return new Set(nodesAtAddresses).size > 1 ? [] : addresses;
  };
  const resolved = (await Promise.all(names.map(addressesOfOne))).flat();
  const exact = having((host) => names.includes(host) || resolved.includes(host));
  if (exact.length > 0) return exact;
  const similar = having((host) => names.some((name) => isShortFor(host, name) || isShortFor(name, host)));
  if (similar.length === 0) return resolved.length > 0 ? [] : undefined;
  return similar.length === 1 ? similar : undefined;
}

/** Whether `short` is `full` without its domain. */
function isShortFor(short: string, full: string): boolean {
  return !/^[\d.]+$/.test(full) && full.startsWith(`${short}.`);
}

/** These names mean another machine on every machine. */
function isLocalhost(host: string): boolean {
  return ['localhost', '127.0.0.1', '::1', '0.0.0.0', '::'].includes(host);
}

type NodeUrl = { readonly node: string; readonly addresses: readonly string[]; readonly isOneMachine: boolean };

async function followUrl(url: NodeUrl, members: readonly Located[], resolve: Resolve): Promise<CatalogUrl> {
  const { node, addresses, isOneMachine } = url;
  const isLocal = (address: string) => isLocalhost(hostOf(address)) && !isOneMachine;
  const spellings = async (address: string) => {
    const [host, port] = [hostOf(address), /:\d+$/.exec(address)?.[0] ?? ''];
    return [host.toLowerCase(), ...(await resolve(host))].map((each) => `${each}${port}`);
  };
  const spell = async (all: readonly string[]) =>
    new Set((await Promise.all(all.filter((address) => !isLocal(address)).map(spellings))).flat());
  const named = await spell(addresses);
  const isNamed = async (member: Located) =>
    (addresses.some(isLocal) && member.nodes.includes(node)) || !named.isDisjointFrom(await spell(member.addresses));
  const found = await Promise.all(members.map(isNamed));
  return {
    node,
    members: members.filter((_, at) => found[at]).map(({ name }) => name),
    isLocal: addresses.length > 0 && addresses.every(isLocal),
  };
}
