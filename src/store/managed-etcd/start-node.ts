/**
 * Starts the part of a node with managed etcd that outlives the restarts of its store. With the option `node-peers`,
 * the node first does the work of `node init` or `node join` itself. Load this file on demand, because its libraries
 * delay the start.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import { keyOfDirectory } from '../../contracts/admin/root-key-file.ts';
import { nodeConfigName } from '../../contracts/options/shared.ts';
import { refuseUnexpandedSiteKey } from '../../contracts/options/unexpanded.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import type { AccessKey } from '../access/credentials.ts';
import { ensureSecretFile } from '../startup/secret-files.ts';
import { readSiteFile } from '../startup/site/site-file.ts';
import { loadSiteKey } from '../startup/site/site-key.ts';
import { answerApplicants, type Inherited } from './admission/admit-nodes.ts';
import { inspectDirectory } from './admission/check-machine.ts';
import { answerPeers, findSite, type Search } from './admission/find-site.ts';
import type { InitOptions } from './admission/init-site.ts';
import { initSite } from './admission/init-site.ts';
import { joinSite } from './admission/join-site.ts';
import { findEtcd } from './etcd-program.ts';
import { findMovedNodes, followSite } from './follow-site.ts';
import type { ManagedNode, ManagedNodeOptions } from './managed-node.ts';
import { openManagedNode } from './managed-node.ts';
import { announceStop } from './members/announce-stop.ts';
import { watchCatchUp } from './members/catch-up.ts';
import { followMembers } from './members/follow-members.ts';
import { watchDisk } from './members/slow-disk.ts';
import { watchSpaceAlarm } from './members/space-alarm.ts';
import { startFencing } from './recovery/fencing.ts';
import type { CopyReader } from './recovery/participant.ts';
import { answerRecoveries } from './recovery/participant.ts';
import { keepSiteCertificate } from './site-certificate.ts';

/** With these, a node founds or joins its site by itself. `peers` and `self` have the form `host:port`. */
export type PeerSettings = {
  readonly peers: readonly string[];
  readonly self: string;
  readonly siteKey: string;
  /** The root key of a new site. Unlike `rootKey`, it does not override the one in the data directory. */
  readonly firstRootKey?: AccessKey | undefined;
};

/** `path` is the file for the certificate and its key. It is valid for `names`, and for the machine's own ones. */
export type SiteTls = { readonly path: string; readonly names: readonly string[] };

type EntryOptions = Omit<Search & InitOptions, keyof PeerSettings | 'configure' | 'onWaiting'>;

/** Where a node that is entering its site says what it does, and why it waits. */
type Reporter = { readonly log: Log; readonly waitFor: Search['onWaiting'] };

const retryMs = 2_000;

/**
 * Makes the data directory a node unless it is one, and says as what the server must start. This waits for the peers
 * until the signal aborts. `startReporter` is called only if there is work to do.
 */
export async function enterSite(
  options: EntryOptions,
  settings: PeerSettings,
  { startReporter, ...call }: CallOptions & { readonly startReporter: () => Promise<Reporter> },
): Promise<'node' | 'single server'> {
  const { directory } = options;
  const { store, site } = await inspectDirectory(directory);
  if (site !== undefined && site.isFounding !== true) return 'node';
  const { log, waitFor } = await startReporter();
  const isSingle = site === undefined && store !== undefined && store.catalog === undefined;
  // A tool may have applied the defaults of a newer Helm chart. That must not move a server's catalog.
  if (isSingle && settings.peers.join() !== settings.self) {
    log.warn('This stays a single server. To make it a site, first start it as the only one of node-peers.');
    return 'single server';
  }
  refuseUnexpandedSiteKey(settings.siteKey);
  await findEtcd();
  // The file tells commands in the container where the catalog is.
  const configure = async () =>
    void (await ensureSecretFile(directory, nodeConfigName, () => `catalog: ${managedCatalog}`));
  const search = { ...options, ...settings, configure, onWaiting: waitFor };
  if (!isSingle && site === undefined && (await joinPeers(search, call))) {
    log.info('This node has joined the site of its peers.');
    return 'node';
  }
  const rootKey = options.rootKey ?? (store?.initialised === true ? undefined : settings.firstRootKey);
  await initSite({ ...search, rootKey }, call);
  log.info('This node has founded a site.');
  return 'node';
}

/**
 * Returns false if this node must found the site. A refusal can pass, as when a new pod's name does not resolve yet.
 */
async function joinPeers(search: Search, call: CallOptions): Promise<boolean> {
  for (; ; await systemClock.sleep(retryMs, call)) {
    const addresses = await findSite(search, call);
    if (addresses.length === 0) return false;
    try {
      await joinSite({ ...search, access: { siteKey: search.siteKey, addresses } }, call);
      return true;
    } catch (error) {
      throwIfBug(error);
      search.onWaiting(`this node cannot join its site: ${toCopysetError(error).message}`);
    }
  }
}

type NodeStart = ManagedNodeOptions &
  Inherited & {
    /** By default, the key in the data directory. */
    readonly rootKey?: AccessKey | undefined;
    readonly peerSettings?: PeerSettings | undefined;
    readonly siteTls?: SiteTls | undefined;
    /** Reads the copies of the catalog, from which a recovery can continue. */
    readonly withNewestCopy: CopyReader<{ readonly rootSecret: string }>;
  };

/** Does not wait for a quorum. Close `stack` after the store has stopped. */
export async function startManagedNode(stack: AsyncDisposableStack, options: NodeStart): Promise<ManagedNode> {
  const node = await openManagedNode(stack, options);
  answerApplicants(node, options);
  answerPeers(node);
  const fencing = findMovedNodes(node).then(() => startFencing(node));
  answerRecoveries({ node, withCopy: copyReader(options), onFounded: async () => (await fencing).wake() });
  await fencing;
  if (options.siteTls !== undefined) await keepSiteCertificate(node, options.siteTls);
  await node.member.start();
  followSite(node, options.peerSettings?.peers);
  followMembers(node);
  watchCatchUp(node);
  watchDisk(node);
  watchSpaceAlarm(node);
  announceStop(node);
  return node;
}

function copyReader({ rootKey, directory, withNewestCopy }: NodeStart): CopyReader {
  return async (place, use, call) => {
    const key = rootKey ?? (await keyOfDirectory(directory));
    if (key === undefined) throw new CopysetError('precondition_failed', `${directory} has no root key`);
    return await withNewestCopy({ ...place, rootSecret: key.secretAccessKey }, use, call);
  };
}

/** After the catalog has moved to an external database, only the renewal of the certificate of `tls: site` is left. */
export async function startFormerNode(
  stack: AsyncDisposableStack,
  { directory, siteTls, log }: Pick<NodeStart, 'directory' | 'siteTls' | 'log'>,
): Promise<JobRunner | undefined> {
  if (siteTls === undefined) return;
  const [{ self }, siteKey] = await Promise.all([readSiteFile(directory), loadSiteKey(directory)]);
  const runner = new JobRunner({ clock: systemClock, log });
  await keepSiteCertificate({ stack, self, siteKey, runner }, siteTls);
  return runner;
}
