/** The part of the table of options (options.ts) for the nodes of a site and their catalog. */
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import {
  accessKeyId,
  address,
  bytes,
  catalogUrl,
  duration,
  integer,
  list,
  nodeName,
  oneOf,
  secretKey,
  switchValue,
} from './value.ts';

const day = 86_400_000;

export const nodeOptions = {
  catalog: optional(
    catalogUrl,
    'database for the metadata, which the nodes of a site share; by default SQLite in the data directory',
  ),
  nodes: optional(integer(1, 16), 'run a site of this many nodes on this machine, by default with two volumes each'),
  edges: optional(
    integer(0, 16),
    'also run a fleet of this many edges, which share a cache; by default as many as before',
  ),
  edgeBudget: optional(
    bytes(8 * MiB, 2 ** 50),
    'with --edges, the disk space for the cache of each member; by default 10GiB',
  ),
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
  nodePeers: option(
    list(address),
    [],
    'the `node-address` of every node, for containers that form a site with its own etcd without `node init`',
  ),
  siteKey: optional(
    { ...secretKey, form: '32..128 characters' },
    'secret with which `node-peers` admit each other; it is used only until this node has joined',
  ),
  firstRootAccessKeyId: optional(
    accessKeyId,
    'access key id of the root user, used only when `node-peers` found a site',
  ),
  firstRootSecretKey: optional(secretKey, 'secret key for `first-root-access-key-id`'),
  encryptBlocks: option(
    oneOf('auto', 'on', 'off'),
    'on',
    'encrypt large blocks between nodes or members; `auto` does so only if the S3 API uses TLS',
  ),
  noStart: option(switchValue, false, 'do not start the service; `copyset serve --dir` runs the node'),
  lost: optional(list(nodeName), 'the nodes that do not answer; confirms that they are switched off'),
  undo: option(switchValue, false, 'stop the drain, and move copies back to the node'),
};

export type BlockEncryption = 'auto' | 'on' | 'off';

/** Whether a server wants large blocks encrypted. A connection is encrypted if either end wants that. */
export function encryptsBlocks(options: {
  readonly encryptBlocks?: BlockEncryption | undefined;
  readonly tls?: object | undefined;
}): boolean {
  const { encryptBlocks = nodeOptions.encryptBlocks.default, tls } = options;
  return encryptBlocks === 'auto' ? tls !== undefined : encryptBlocks === 'on';
}
