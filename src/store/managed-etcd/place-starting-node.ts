/**
 * A machine can boot with only some of its networks, for example with Docker's bridge but without the site's VPN. Its
 * node must not take that for a move: it would keep the wrong address, and after a power cut all nodes would do so.
 */
import { CopysetError } from '../../base/errors.ts';
import { isWildcard, resolveHost } from '../../base/net/own-address.ts';
import { movedNodesAdvice } from '../../contracts/admin/managed-members.ts';
import type { NodeAddresses } from '../catalog/records/site.ts';
import { type AddressSettings, checkPortIsFree, type NodePlace, parseAddress, placeNode } from './addresses.ts';
import { blockedPorts } from './admission/port-checks.ts';

type Known = {
  readonly previous: NodeAddresses;
  readonly others: readonly string[];
  /** The addresses that `node reconnect` was given. */
  readonly named?: readonly string[];
};

/**
 * Like `placeNode`, but rejects with `precondition_failed` if it has guessed a new host that the operator has not
 * named, and reaches no other node.
 */
export async function placeStartingNode(settings: AddressSettings, known: Known): Promise<NodePlace> {
  const { previous, named = [] } = known;
  const others = [...named, ...known.others];
  const namedHosts = (await Promise.all(named.map((each) => resolveHost(parseAddress(each).host)))).flat();
  const place = await placeNode(settings, { previous, others, namedHosts });
  await checkPortIsFree({ ...place.bind, port: 0 }, 'this node').catch((cause: unknown) => {
    const problem = `This machine does not have the address ${place.bind.host}`;
    const advice = 'If that has changed for good, correct the option listen or node-listen';
    throw new CopysetError('request.invalid', `${problem}. ${advice}. ${movedNodesAdvice()}`, { cause });
  });
  const [before, now] = [parseAddress(previous.address).host, parseAddress(place.addresses.address).host];
  const isGuessed = settings.nodeAddress === undefined && isWildcard(place.bind.host);
  if (!isGuessed || others.length === 0 || now === before) return place;
  if (namedHosts.includes(now) || (await blockedPorts(others, {})).length < others.length) return place;
  throw new CopysetError(
    'precondition_failed',
    `This machine does not have its address ${before}, and reaches no other node. Start the node again when that ` +
      `network is up. ${movedNodesAdvice()}`,
  );
}
