/**
 * A machine can boot with only some of its networks, for example with Docker's bridge but without the site's VPN. Its
 * node must not take that for a move: it would keep the wrong address, and after a power cut all nodes would do so.
 */
import { CopysetError } from '../../base/errors.ts';
import type { NodeAddresses } from '../catalog/records/site.ts';
import { isWildcard } from '../cluster/node-address.ts';
import { type AddressSettings, type NodePlace, parseAddress, placeNode } from './addresses.ts';
import { blockedPorts } from './admission/port-checks.ts';

type Known = { readonly previous: NodeAddresses; readonly others: readonly string[] };

/** Like `placeNode`, but rejects with `precondition_failed` if it has guessed a new host and reaches no other node. */
export async function placeStartingNode(settings: AddressSettings, { previous, others }: Known): Promise<NodePlace> {
  const place = await placeNode(settings, { previous, others });
  const { host } = parseAddress(previous.address);
  const isGuessed = settings.nodeAddress === undefined && isWildcard(place.bind.host);
  if (!isGuessed || others.length === 0 || parseAddress(place.addresses.address).host === host) return place;
  if ((await blockedPorts(others, {})).length < others.length) return place;
  throw new CopysetError(
    'precondition_failed',
    `This machine does not have its address ${host}, and reaches no other node. Start the node again when that ` +
      'network is up. If the address has changed for good, start another node first, or set node-address',
  );
}
