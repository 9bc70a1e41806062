/** Decides which nodes a load balancer uses. */

import { lookup } from 'node:dns/promises';
import { type Address, address as addressType, readValue } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import type { BalancedNode } from '../../contracts/admin/node-service.ts';
import type { Backend } from '../../contracts/admin/site-status.ts';
import { balancerWeight, nodeName } from '../../contracts/options/values.ts';

export type PoolNode = {
  readonly name: string;
  /** The IP address and port of its S3 API. */
  readonly address: Address;
  /** The IP address and port of /readyz. Undefined if only the node's own machine can reach that. */
  readonly health: Address | undefined;
  readonly weight: number;
  /** A drained node completes its requests, and gets no new ones. */
  readonly isDrained: boolean;
  readonly isInSecondSite?: boolean;
};

export type Pool = {
  /** At least one of them is not drained. */
  readonly nodes: readonly PoolNode[];
  readonly usesTls: boolean;
  /** Says which nodes are left out, not fully checked, or of no use on other machines. */
  readonly notes: readonly string[];
};

/** Rejects with `precondition_failed` if no node is running, or if a host name cannot be resolved. */
export async function poolOf(members: readonly BalancedNode[]): Promise<Pool> {
  const notes: string[] = [];
  const live = members.flatMap(({ backend, ...member }) => {
    // The name goes into a file that root reads, so it is checked although the store has checked it before.
    const name = readValue(nodeName, member.name, 'the name of a node');
    if (backend !== undefined) return { ...member, backend };
    notes.push(`Node ${name} is left out, because it is not running.`);
    return [];
  });
  if (live.length === 0) throw new CopysetError('precondition_failed', 'no node is running');
  // While TLS is turned on one node at a time, the larger group serves. nginx and LVS cannot mix the two.
  const hasTls = ({ backend }: (typeof live)[number]) => backend.endpoint.startsWith('https:');
  const usesTls = 2 * live.filter(hasTls).length >= live.length;
  for (const { name } of live.filter((member) => hasTls(member) !== usesTls))
    notes.push(`Node ${name} is left out, because the others use ${usesTls ? 'TLS' : 'plain HTTP'}.`);
  const used = live.filter((member) => hasTls(member) === usesTls);
  // If the whole site is in maintenance, its nodes still have to serve.
  const canDrain = !used.every(({ isLeaving }) => isLeaving);
  const found = await Promise.all(
    used.map(async (member) => ({
      name: member.name,
      ...(await locate(member.backend)),
      isDrained: canDrain && member.isLeaving,
    })),
  );
  for (const { name } of found.filter(({ health }) => health === undefined))
    notes.push(`The readiness of ${name} cannot be checked. Set \`metrics-listen: 0.0.0.0:9101\` there.`);
  const local = found.filter(({ address }) => isLoopback(address.host)).map(({ name }) => name);
  if (local.length > 0)
    notes.push(
      `A load balancer on another machine cannot reach the loopback address of ${local.join(', ')}. ` +
        'For that, set `listen: 0.0.0.0:9000` and `balancer-host` there.',
    );
  return { nodes: found, usesTls, notes };
}

/** Joins the pools of two sites. Throws `precondition_failed` if one load balancer cannot choose between them. */
export function joinPools(first: Pool, second: Pool): Pool {
  // The name of a node cannot contain a colon, so both sites may have nodes of the same name.
  const added = second.nodes.map((node) => ({ ...node, name: `second:${node.name}`, isInSecondSite: true }));
  const nodes = [...first.nodes, ...added];
  const fail = (message: string) => new CopysetError('precondition_failed', message);
  if (first.usesTls !== second.usesTls) throw fail('only one of the two sites uses TLS; turn it on in both');
  const unchecked = nodes.find(({ health }) => health === undefined);
  if (unchecked !== undefined)
    throw fail(`the readiness of ${unchecked.name} cannot be checked; set \`metrics-listen: 0.0.0.0:9101\` there`);
  if (new Set(nodes.map((node) => addressType.print(node.address))).size < nodes.length)
    throw fail('--admin-url and --second-site lead to the same nodes; name one site in each');
  const notes = [...first.notes, ...second.notes.map((note) => `In the second site: ${note}`)];
  return { nodes, usesTls: first.usesTls, notes };
}

async function locate({ endpoint, metrics, weight }: Backend): Promise<Omit<PoolNode, 'name' | 'isDrained'>> {
  const address = await addressOf(endpoint);
  const health = metrics === undefined ? undefined : await addressOf(metrics);
  const isHidden = health !== undefined && isLoopback(health.host) && !isLoopback(address.host);
  return {
    address,
    health: isHidden ? undefined : health,
    weight: readValue(balancerWeight, String(weight), 'the weight of a node'),
  };
}

/** Names are resolved here, because LVS needs addresses, and because the proxies would resolve them only once. */
async function addressOf(url: string): Promise<Address> {
  const { hostname, port, protocol } = new URL(url);
  try {
    const all = await lookup(hostname.replace(/^\[|\]$/g, ''), { all: true });
    // DNS servers rotate their answers, which must not look like a change.
    const [first] = all.toSorted(
      (left, right) => left.family - right.family || (left.address < right.address ? -1 : 1),
    );
    return { host: first?.address ?? hostname, port: Number(port || (protocol === 'https:' ? 443 : 80)) };
  } catch (cause) {
    const advice = 'set `balancer-host` on that node to an address that this machine can reach';
    throw new CopysetError('precondition_failed', `cannot resolve ${hostname}; ${advice}`, { cause });
  }
}

/** Lists the nodes in one line, such as `node1, node2 (drained)`. */
export function describePool({ nodes }: Pool): string {
  return nodes.map(({ name, isDrained }) => (isDrained ? `${name} (drained)` : name)).join(', ');
}
