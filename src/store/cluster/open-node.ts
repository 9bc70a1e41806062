/**
 * Makes this process a node of the site whose catalog is at a given URL: opens the database and the node port, and
 * joins.
 */
import { hostname } from 'node:os';
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { type Address, address as addressType } from '../../base/config/value.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import { addressesInUrl, isWildcard, ownHost } from '../../base/net/own-address.ts';
import type { Counter } from '../../base/observe/metrics/metrics.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import { supportedFormatLevel } from '../../contracts/storage/format-level.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import type { AccessKey } from '../access/credentials.ts';
import { rootKeyIdOf } from '../access/data-key.ts';
import { defaultLeaseMs as leaseMs } from '../catalog/lease.ts';
import type { NodeState } from '../catalog/nodes.ts';
import { storeKey } from '../catalog/records/store-entry.ts';
import type { Kv } from '../kv/kv.ts';
import type { BlockThreads } from '../rpc/blocks/block-threads.ts';
import { connectRpc } from '../rpc/connect.ts';
import { listenRpc, type RpcListener } from '../rpc/listen.ts';
import type { RpcHandler, RpcHandlers } from '../rpc/rpc.ts';
import { withoutSecrets } from '../startup/catalog/catalog-url.ts';
import { type OnWaiting, openMigratedDatabase } from '../startup/catalog/earlier-format.ts';
import { type Database, openDatabase, withoutJournals } from '../startup/catalog/shared-catalog.ts';
import { type DirectoryOptions, readOwnFile } from '../startup/directory/open-directory.ts';
import type { NodeLabels } from '../startup/failure-domain.ts';
import { type BlockEncryption, encryptsBlocks } from '../startup/options.ts';
import { addFirstVolumes, openOrCreateStore, prepareDirectory } from '../startup/prepare-node.ts';
import { type OpenStore, recordMoves, type StoreSettings } from '../startup/prepare-store.ts';
import { withSiteKey } from '../startup/site/site-key.ts';
import { openDirectReader } from '../startup/volumes/volume-drivers.ts';
import { Cluster } from './cluster.ts';
import { type ClusterKeys, openClusterKeys } from './cluster-secret.ts';
import { type JoinedNode, joinCluster } from './join.ts';
import { defaultNodeLostAfterMs } from './lost-nodes.ts';

/** The options of a server that matter only if its catalog is shared. */
export type NodeSettings = NodeLabels & {
  /** By default, the name that the data directory has recorded, or else the host name. */
  readonly nodeName?: string | undefined;
  /** The name under which schedulers know the machine, if it differs from the node's name. */
  readonly machine?: string | undefined;
  /** The address that other nodes call. By default, a free port on the network that leads to the catalog. */
  readonly nodeListen?: Address | undefined;
  /** The address that other nodes are told, if it differs from `nodeListen`. */
  readonly nodeAddress?: Address | undefined;
  /** The time after which a node that is down is given up. By default, ten minutes, or `lostAfterMs` if longer. */
  readonly nodeLostAfterMs?: number | undefined;
  /** Whether large blocks are encrypted between nodes; `auto` means if the S3 API uses TLS. */
  readonly encryptBlocks: BlockEncryption;
};

export type NodeOptions = NodeSettings &
  StoreSettings & {
    /** The catalog's URL, or the word `managed`. */
    readonly url: string;
    readonly own: DirectoryOptions;
    readonly runner: JobRunner;
    readonly rootKey?: AccessKey | undefined;
    /** Only a site with managed etcd has one. */
    readonly siteKey?: string | undefined;
    /** The address of the S3 API, and its certificate if it uses TLS. */
    readonly listen: Address;
    readonly tls?: object | undefined;
    readonly version: string;
    readonly lostAfterMs?: number;
    /** The memory for the calls of other nodes. */
    readonly incomingBytes: number;
    readonly blockThreads?: BlockThreads;
    /** Counts the calls of other nodes. */
    readonly calls?: Counter;
    readonly countLapse?: () => void;
    readonly onWaiting: OnWaiting;
  };

/** What a node uses of the world around it, apart from its disks. A simulation replaces all of it. */
export type NodeEnvironment = {
  /** Its wall clock follows the system time, which is how a lease notices that the machine was suspended. */
  readonly systemClock: Clock;
  readonly openDatabase: typeof openDatabase;
  readonly listenRpc: typeof listenRpc;
  readonly connectRpc: typeof connectRpc;
};

type Starting = NodeOptions & NodeEnvironment;

const realEnvironment: NodeEnvironment = { systemClock, openDatabase, listenRpc, connectRpc };

const retryMs = 1_000;

/** Waits until the catalog answers. No volume is opened yet. Everything that was opened is closed by `stack`. */
export async function openNode(
  stack: AsyncDisposableStack,
  given: NodeOptions,
  call: CallOptions,
  environment = realEnvironment,
): Promise<OpenStore & { readonly cluster: Cluster }> {
  if (given.url === managedCatalog && given.siteKey === undefined)
    throw new CopysetError('request.invalid', 'only `copyset serve` can run a node whose catalog is `managed`');
  const options = { ...given, ...environment };
  const own = { ...options.own, isShared: true };
  const { clock, random, log, memory } = own;
  const key = requireRootKey(options);
  const process = newId<ProcessId>(random);
  const { kv: database, close } = await waitForDatabase(options, process, call);
  stack.defer(close);
  await refuseUnfitDatabase(database, call);
  const transport = {
    encryptsBlocks: encryptsBlocks(options),
    memory,
    threads: options.blockThreads,
    silenceMs: leaseMs,
  };
  const { listener, address } = await listen(options, { ...transport, callee: process });
  stack.defer(() => listener.close());
  const member = await join({ ...options, own }, { database, process, address, key }, call);
  const { joined, directory, store, dataKey } = member;
  const secret = options.siteKey === undefined ? member.secret : withSiteKey(member.secret, options.siteKey);
  options.onWaiting(undefined);
  const connect = ({ name, lease, heartbeat }: NodeState) => {
    const address = addressType.read(heartbeat.address ?? '') ?? { host: '', port: -1 };
    const ends = { caller: process, callee: lease.process, name: `node ${name}` };
    return options.connectRpc({ ...transport, ...ends, address, secret });
  };
  const cluster = new Cluster({
    joined,
    database,
    surveyDatabase: database.members?.bind(database, {}),
    catalogAddresses: addressesInUrl(options.url),
    directory,
    connect,
    runner: options.runner,
    readDirectly: (path) => openDirectReader(path, memory, own.drivers),
    clock,
    log,
    leaseMs,
    lostAfterMs: options.nodeLostAfterMs ?? Math.max(defaultNodeLostAfterMs, options.lostAfterMs ?? 0),
    addFirstVolumes: (storage) =>
      addFirstVolumes(storage, directory, { own, node: joined.membership.name, labels: options }),
  });
  stack.defer(() => cluster.leave());
  stack.defer(() => directory.close());
  stack.defer(() => cluster.stopServing());
  stack.defer(() => listener.close());
  const handlers = options.calls === undefined ? cluster.handlers : counted(cluster.handlers, options.calls);
  listener.serve({ secret, handlers, mayConnect: (caller, each) => cluster.isMember(caller, each) });
  const failed = joined.membership.lease.lost;
  // An expelled node gives up its volumes at once, so that other nodes can take over those on shared storage.
  void failed.then(() => directory.close());
  await recordMoves(joined.kv, directory.local);
  return {
    cluster,
    directory,
    store,
    key,
    dataKey,
    catalog: withoutJournals({ kv: joined.kv, failed, database, log }),
  };
}

/** A store that exists starts on any database, and its `status` says what to change. */
async function refuseUnfitDatabase(database: Database['kv'], call: CallOptions): Promise<void> {
  if (database.refuseLossyFailover === undefined || (await database.get(storeKey, call)) !== undefined) return;
  await database.refuseLossyFailover(call);
}

function counted(handlers: RpcHandlers, calls: Counter): RpcHandlers {
  const entries = Object.entries(handlers).map(([op, handler]): [string, RpcHandler] => {
    const series = calls.with({ op });
    return [
      op,
      (request, context) => {
        series.add();
        return handler(request, context);
      },
    ];
  });
  return Object.fromEntries(entries);
}

function requireRootKey({ rootKey }: NodeOptions): AccessKey {
  if (rootKey !== undefined) return rootKey;
  const advice = 'set root-access-key-id and root-secret-key-file';
  throw new CopysetError('request.invalid', `the nodes of a site need the same root key: ${advice}`);
}

async function waitForDatabase(options: Starting, process: ProcessId, call: CallOptions): Promise<Database> {
  const { url, onWaiting } = options;
  // A node with managed etcd gives its advice on the admin socket.
  const advice = url === managedCatalog ? '' : '. If that lasts, run `copyset catalog recover`';
  for (;;) {
    try {
      return await openMigratedDatabase(options, process, call);
    } catch (error) {
      if (isCopysetError(error, 'conflict')) onWaiting('Another node is migrating the catalog.', 'locked');
      // The conversion of PostgreSQL's tables locks them.
      else if (isCopysetError(error, 'busy'))
        onWaiting(`The catalog is busy, or another node is migrating it: ${error.message}`);
      else if (isCopysetError(error, 'not_serving')) onWaiting(error.message);
      else if (isCopysetError(error, 'kv.unreachable', 'kv.unknown_outcome', 'timeout'))
        onWaiting(`The catalog does not answer: ${error.message}${advice}`);
      else throw error;
      await options.systemClock.sleep(retryMs, call);
    }
  }
}

type Transport = Pick<
  Parameters<typeof listenRpc>[0],
  'callee' | 'encryptsBlocks' | 'memory' | 'threads' | 'silenceMs'
>;

/** Opens the node port, and returns the address that the other nodes should call. */
async function listen(options: Starting, transport: Transport): Promise<{ listener: RpcListener; address: Address }> {
  const { url, nodeListen, nodeAddress, own, incomingBytes: budgetBytes } = options;
  const isGiven = nodeListen !== undefined && !isWildcard(nodeListen.host);
  const host = isGiven ? nodeListen.host : await ownHost(url, { s3: options.listen.host, wildcard: nodeListen?.host });
  const wanted =
    nodeListen ?? (nodeAddress === undefined ? { host, port: 0 } : { host: '0.0.0.0', port: nodeAddress.port });
  const listener = await options.listenRpc({ ...transport, listen: wanted, budgetBytes, log: own.log });
  return { listener, address: { host: nodeAddress?.host ?? host, port: nodeAddress?.port || listener.port } };
}

type Joining = {
  readonly database: Kv;
  readonly process: ProcessId;
  readonly address: Address;
  readonly key: AccessKey;
};

type Prepared = ClusterKeys & Pick<OpenStore, 'store' | 'directory'>;

async function join(
  options: Starting,
  { database, process, address, key }: Joining,
  call: CallOptions,
): Promise<Prepared & { readonly joined: JoinedNode }> {
  const { own, url, version, onWaiting, listen, tls, zone, rack, machine } = options;
  const { clock, random, log } = own;
  const rootSecret = key.secretAccessKey;
  const name = options.nodeName ?? (await readOwnFile(own.home, log))?.node;
  let prepared: Prepared | undefined;
  const whileLocked = async (kv: Kv, node: string) => {
    const preparation = { ...options, node, catalog: withoutSecrets(url) };
    const store = await openOrCreateStore(kv, preparation, call);
    const keys = await openClusterKeys({ kv, clock, random, process, durationMs: leaseMs, rootSecret }, call);
    prepared = { ...keys, store, directory: await prepareDirectory(kv, store, preparation, call) };
  };
  const joined = await joinCluster(
    {
      database,
      process,
      clock: options.systemClock,
      random,
      log,
      leaseMs,
      name: name ?? defaultName(),
      mayRename: name === undefined,
      endpoint: `${tls === undefined ? 'http' : 'https'}://${addressType.print(listen)}`,
      report: {
        address: addressType.print(address),
        directory: own.path,
        version,
        rootKeyId: rootKeyIdOf(rootSecret),
        zone,
        rack,
        machine,
        formatLevel: supportedFormatLevel,
      },
      onWaiting,
      whileLocked,
      onLapse: () => {
        options.countLapse?.();
        log.warn("This node's lease has lapsed, because the catalog or this machine is too slow, or does not answer.");
      },
    },
    call,
  );
  assert(prepared !== undefined, 'a node is prepared before it joins');
  return { ...prepared, joined };
}

/** The first label of the host name. It leaves room for a suffix that tells the nodes of one machine apart. */
export function defaultName(): string {
  return /[A-Za-z0-9][\w-]{0,57}/.exec(hostname())?.[0] ?? 'node1';
}
