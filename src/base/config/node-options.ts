/** The part of the table of options (options.ts) for the nodes of a site and their catalog. */
import { option, optional } from './option.ts';
import { address, catalogUrl, duration, integer, nodeName, oneOf, switchValue } from './value.ts';

const day = 86_400_000;

export const nodeOptions = {
  catalog: optional(
    catalogUrl,
    'database for the metadata, which the nodes of a site share; by default SQLite in the data directory',
  ),
  nodes: optional(integer(1, 16), 'run a site of this many nodes on this machine, by default with two volumes each'),
  restartAfterMs: option(
    duration(1_000, day),
    8_000,
    'with --nodes, the time until a node that has ended starts again; SIGUSR2 to the parent process starts it at once',
  ),
  nodeName: optional(nodeName, 'name of this node in its site; by default the name it had before, or the host name'),
  zone: optional(nodeName, 'zone of this node; the copies of a block are spread over zones, then racks, then nodes'),
  rack: optional(nodeName, 'rack of this node; like the zone, it takes effect when every node with disks has one'),
  nodeListen: optional(
    address,
    'address that other nodes call; by default a free port on the network that leads to the catalog',
  ),
  nodeAddress: optional(address, 'address at which other nodes reach this one, if it differs because of NAT'),
  encryptBlocks: option(
    oneOf('auto', 'on'),
    'auto',
    'encrypt large blocks between nodes; `auto` does so if the S3 API uses TLS. All else is always encrypted',
  ),
  undo: option(switchValue, false, 'stop the drain, and move copies back to the node'),
};
