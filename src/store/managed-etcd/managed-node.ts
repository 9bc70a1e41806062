/**
 * The part of a node that lives as long as its process: site.json, the node port and the member of etcd. The store
 * starts after it and stops before it. A node that is expelled restarts only its store, so the quorum does not suffer.
 */

import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { type AuditLog, runAudited } from '../../base/observe/audit.ts';
import type { Log } from '../../base/observe/log.ts';
import type { StoreId } from '../../contracts/storage/ids.ts';
import type { AccessKey } from '../access/credentials.ts';
import type { SiteNode } from '../catalog/records/site.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { isUncheckedError } from '../kv/checksum.ts';
import type { EtcdKv } from '../kv/etcd/etcd-kv.ts';
import type { Kv } from '../kv/kv.ts';
import { openRpcPort, type RpcPort } from '../rpc/listen.ts';
import type { JsonOperation, RpcContext, RpcHandlers } from '../rpc/rpc.ts';
import { type NodeCredentials, nodeCredentials } from '../startup/site/authority.ts';
import { openSiteCatalog, refuseOldCopy } from '../startup/site/site-catalog.ts';
import { findSiteFile, readSiteFile, type SiteFile, writeSiteFile } from '../startup/site/site-file.ts';
import { loadSiteKey } from '../startup/site/site-key.ts';
import type { AddressSettings } from './addresses.ts';
import { defaultQuotaBytes, type EtcdHost } from './etcd-process.ts';
import { checkEtcdVersion, type EtcdProgram, findEtcd } from './etcd-program.ts';
import { LocalMember } from './local-member.ts';
import type { DamagedMembers } from './members/dependencies.ts';
import { MemberDisks } from './members/member-disks.ts';
import { atAddresses, certifiedHosts, withListedPeers, withMoveConfirmed } from './moving/moved-node.ts';
import { namesHostOf, readNewAddresses } from './moving/new-addresses.ts';
import { placeStartingNode } from './place-starting-node.ts';
import { callNode, nodeIdCall, openEntrance, restartStoreCall, siteEntrance } from './site-calls.ts';

export type ManagedNodeOptions = AddressSettings & {
  readonly directory: string;
  readonly log: Log;
  readonly audit: AuditLog;
};

/** What only a running store knows. */
export type ServingStore = {
  readonly storeId: StoreId;
  /** The catalog, under the node's lease. */
  readonly kv: Kv;
  readonly rootKey: () => AccessKey;
  /** The ids of each node's volumes, by its name. */
  readonly disks: () => ReadonlyMap<string, readonly string[]>;
};

type Dependencies = Omit<EtcdHost, 'self'> & Pick<ManagedNode, 'stack' | 'file' | 'siteKey' | 'port' | 'audit'>;

/** Keeps other processes from site.json and the member until `stack` is closed. Rejects with `volume.locked`. */
export async function lockSiteFile(stack: AsyncDisposableStack, directory: string): Promise<void> {
  try {
    stack.adopt(await openOsDisk(directory).lock('site.lock'), (lock) => lock.release());
  } catch (cause) {
    if (!isCopysetError(cause, 'volume.locked')) throw cause;
    throw new CopysetError('volume.locked', `A node is running in ${directory}. Stop it first`, { cause });
  }
}

/** Opens the node port, but does not start the member. Everything that was opened is closed by `stack`. */
export async function openManagedNode(stack: AsyncDisposableStack, options: ManagedNodeOptions): Promise<ManagedNode> {
  const { directory, log, audit } = options;
  if ((await readSiteFile(directory)).isFounding === true)
    throw new CopysetError(
      'precondition_failed',
      `\`copyset node init\` was interrupted in ${directory}. Run it again`,
    );
  await lockSiteFile(stack, directory);
  const file = await readSiteFile(directory);
  const siteKey = await loadSiteKey(directory);
  const program = await findEtcd(file.etcdVersion);
  if (file.member !== undefined) checkEtcdVersion(program.version, file.etcdVersion ?? program.version);
  const others = file.record.nodes.flatMap(({ id, address }) => (id === file.self.id ? [] : address));
  const named = await readNewAddresses(directory);
  const { addresses, bind } = await placeStartingNode(options, { previous: file.self, others, named });
  await refuseSecondCopy(file.self, siteKey);
  const tls = await nodeCredentials(siteKey, certifiedHosts(file.self));
  const port = stack.adopt(await openRpcPort({ listen: bind, log }), (opened) => opened.close());
  const node = new ManagedNode({
    stack,
    directory,
    log,
    audit,
    file,
    siteKey,
    program,
    tls,
    port,
    bindHost: bind.host,
  });
  const moved = atAddresses(file, addresses);
  await node.update(() => ({ ...moved, self: { ...moved.self, directory }, etcdVersion: program.version }));
  if (moved.member?.mayRunAt !== undefined && (await namesHostOf(named, addresses.address)))
    await node.update(withMoveConfirmed);
  return node;
}

/**
 * The clone of a sole voter would be a second site, and that of another voter would vote a second time. Call this
 * before the node port opens. An unchanged address proves nothing, because a clone inherits the option node-address.
 */
async function refuseSecondCopy({ id, name, address }: SiteNode, siteKey: string): Promise<void> {
  const running = await callNode({ ...siteEntrance(siteKey), address }, nodeIdCall, undefined, {}).catch(throwIfBug);
  if (running !== id) return;
  throw new CopysetError(
    'precondition_failed',
    `Node ${name} is already running at ${address}, so this data directory is a copy. To add this machine, run ` +
      '`copyset node join` with an empty data directory and empty disks',
  );
}

export class ManagedNode implements EtcdHost {
  /** What is added here stops after the store and before the member. */
  readonly stack: AsyncDisposableStack;
  readonly directory: string;
  readonly log: Log;
  readonly audit: AuditLog;
  readonly runner: JobRunner;
  readonly siteKey: string;
  readonly program: EtcdProgram;
  /** It is signed again when the member's hosts change. */
  tls: NodeCredentials;
  readonly bindHost: string;
  readonly port: RpcPort;
  readonly member: LocalMember;
  readonly disks: MemberDisks;
  /** The damaged members as last seen, for decisions that cannot wait for the catalog. */
  damagedMembers: DamagedMembers = new Map();
  /** The client addresses of the voters that are about to be removed or defragmented. */
  avoidedVoters: readonly string[] = [];
  /** The node ports of some nodes that have lately searched for the catalog here. They may have moved. */
  searchers: readonly string[] = [];
  /** Undefined while the store does not serve. */
  store: ServingStore | undefined;
  /** The voter that has last announced its stop, and the monotonic time until which calls keep away from it. */
  stoppingVoter = { client: '', untilMs: 0 };
  /** Whether the member has yet to catch up with the others since this process started. */
  isCatchingUp = false;
  /** The damage that has failed the latest start of the store, and the monotonic time of that. */
  damagedStart: { readonly reason: string; readonly atMs: number } | undefined;
  #file: SiteFile;
  readonly #writing = new Semaphore('changes of site.json', 1, 1024);
  readonly #handlers: RpcHandlers = {};
  #catalog: { readonly cluster: string; readonly opening: Promise<EtcdKv> } | undefined;
  #storeRun = new AbortController();

  constructor(deps: Dependencies) {
    this.stack = deps.stack;
    this.directory = deps.directory;
    this.log = deps.log;
    this.audit = deps.audit;
    this.runner = this.stack.use(new JobRunner({ clock: systemClock, log: this.log }));
    this.siteKey = deps.siteKey;
    this.program = deps.program;
    this.tls = deps.tls;
    this.bindHost = deps.bindHost;
    this.port = deps.port;
    this.#file = deps.file;
    this.member = new LocalMember(this);
    this.disks = new MemberDisks(this);
    this.stack.defer(() => this.member.close());
    this.stack.defer(() => this.#closeCatalog());
    this.handle(
      restartStoreCall.handle(this.audited('node:restartStore', async (reason) => this.restartStore(reason))),
    );
    this.handle(nodeIdCall.handle(() => this.self.id));
    const entrance = openEntrance(this.port, { ...siteEntrance(this.siteKey), handlers: this.#handlers });
    this.stack.defer(() => entrance.close());
  }

  /** The durable content of site.json. */
  get file(): SiteFile {
    return this.#file;
  }

  get self(): SiteNode {
    return this.#file.self;
  }

  /** The client addresses of the voters that calls should go to. */
  get usableVoters(): readonly string[] {
    const { voters } = this.#file;
    const { client, untilMs } = this.stoppingVoter;
    const going = systemClock.monotonicMs() < untilMs ? [...this.avoidedVoters, client] : this.avoidedVoters;
    const slow = this.disks.slow.map((member) => member.client);
    return withoutIfPossible(withoutIfPossible(voters, going), slow);
  }

  get quotaBytes(): number {
    return this.#file.quotaBytes ?? defaultQuotaBytes;
  }

  /** Aborts when the store that is running or starting now must stop. */
  get storeSignal(): AbortSignal {
    return this.#storeRun.signal;
  }

  /** Changes site.json durably. Changes run one after the other, and `change` may throw to refuse. */
  async update(change: (file: SiteFile) => SiteFile): Promise<void> {
    using _ = await this.#writing.acquire(1);
    const changed = change(this.#file);
    const next = changed.member?.id === this.#file.member?.id ? changed : withListedPeers(changed, undefined);
    if (JSON.stringify(next) === JSON.stringify(this.#file)) return;
    await writeSiteFile(this.directory, next);
    const hosts = certifiedHosts(next.self);
    if (hosts.join() !== certifiedHosts(this.self).join()) this.tls = await nodeCredentials(this.siteKey, hosts);
    this.#file = next;
  }

  /** Writes site.json again if it is damaged. A missing file stays so, because that makes a container join again. */
  async repairFile(): Promise<void> {
    try {
      await findSiteFile(this.directory);
    } catch (error) {
      if (!isCopysetError(error, 'format.damaged')) throw error;
      using _ = await this.#writing.acquire(1);
      await writeSiteFile(this.directory, this.#file);
      this.log.warn('site.json was damaged, and has been written again. Check its disk.', { path: this.directory });
    }
  }

  /** Answers these calls of everybody who has the site key, whether or not the catalog answers. */
  handle(handlers: RpcHandlers): void {
    Object.assign(this.#handlers, handlers);
  }

  /** Wraps a handler for `handle`, so that the audit log records each call. The request must contain no secret. */
  audited<Request, Response>(action: string, handler: (request: Request, call: RpcContext) => Promise<Response>) {
    return (request: Request, call: RpcContext): Promise<Response> => {
      const entry = { who: 'site key', action, input: { request }, source: call.address ?? 'unknown' };
      return runAudited(this.audit, { entry, signal: call.signal }, () => handler(request, call));
    };
  }

  /** Calls what another node has passed to `handle`. Rejects with `node.unreachable` after 4 s of silence. */
  ask<Request, Response>(
    address: string,
    operation: JsonOperation<Request, Response>,
    request: Request,
    call: CallOptions = {},
  ): Promise<Response> {
    return callNode({ ...siteEntrance(this.siteKey), address }, operation, request, call);
  }

  /**
   * Returns a shared connection to the catalog, whose commits need no lease. Do not keep or close it. Rejects with
   * `kv.unreachable` or `timeout` if it cannot be opened now.
   */
  catalog({ signal }: CallOptions = {}): Promise<EtcdKv> {
    const { cluster } = this.#file;
    if (this.#catalog?.cluster !== cluster) {
      void this.#closeCatalog();
      const opening = this.openCatalog().catch(awaitingMigration);
      this.#catalog = { cluster, opening };
      opening.catch(() => {
        if (this.#catalog?.opening === opening) this.#catalog = undefined;
      });
    }
    return raceAbort(this.#catalog.opening, signal);
  }

  /** Opens a connection to the current cluster, which follows its voters. The caller closes it. */
  openCatalog(): Promise<EtcdKv> {
    return openSiteCatalog({
      cluster: this.#file.cluster,
      voters: () => this.usableVoters,
      checkSoleVoter: (endpoint) => refuseOldCopy(endpoint, this.#file.changeCount),
      tls: this.tls,
    });
  }

  /** Makes the store stop and start again. It does not wait for that. A store that waits for its catalog goes on. */
  restartStore(reason: string): void {
    this.damagedStart = undefined;
    const ended = this.#storeRun;
    this.#storeRun = new AbortController();
    ended.abort(new CopysetError('not_serving', reason));
  }

  /** Stops the store and the member until `halted` is cleared, as `node join` does. The member's folder is kept. */
  async halt(reason: string): Promise<void> {
    await this.update((file) => ({ ...file, halted: reason }));
    this.restartStore(reason);
    await this.member.stop();
  }

  async #closeCatalog(): Promise<void> {
    const opening = this.#catalog?.opening;
    this.#catalog = undefined;
    // A connection that could not be opened needs no closing.
    await (await opening?.catch(() => undefined))?.close();
  }
}

/** The node's jobs must wait for a catalog without checksums as they do for one that is away. */
function awaitingMigration(cause: unknown): never {
  if (!isUncheckedError(cause)) throw cause;
  throw new CopysetError('kv.unreachable', 'the catalog has not been migrated yet', { cause });
}

function withoutIfPossible(voters: readonly string[], avoided: readonly string[]): readonly string[] {
  if (avoided.length === 0) return voters;
  const others = voters.filter((voter) => !avoided.includes(voter));
  return others.length > 0 ? others : voters;
}
