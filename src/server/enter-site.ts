/** With the option `node-peers`, a server does the work of `node init` or `node join` itself before it starts. */
import type { CallOptions } from '../base/async/abort.ts';
import { systemClock } from '../base/clock.ts';
import { nodeConfigName } from '../base/config/node-file.ts';
import { refuseUnexpandedSiteKey } from '../base/config/unexpanded.ts';
import { managedCatalog } from '../base/config/value.ts';
import { throwIfBug, toCopysetError } from '../base/errors.ts';
import { inspectDirectory } from '../store/managed-etcd/admission/check-machine.ts';
import { findSite, type Search } from '../store/managed-etcd/admission/find-site.ts';
import { initSite } from '../store/managed-etcd/admission/init-site.ts';
import { joinSite } from '../store/managed-etcd/admission/join-site.ts';
import { findEtcd } from '../store/managed-etcd/etcd-program.ts';
import { ensureSecretFile } from '../store/startup/secret-files.ts';
import { startMonitoring } from './monitoring/monitoring.ts';
import type { PeerSettings, ServerOptions } from './running-server.ts';

const retryMs = 2_000;

/**
 * Makes the data directory a node unless it is one, and returns the options with which the server starts. This waits
 * for the peers until the signal aborts. Meanwhile, /healthz succeeds and /readyz says what is missing.
 */
export async function enterSite(
  options: ServerOptions,
  settings: PeerSettings,
  call: CallOptions,
): Promise<ServerOptions> {
  const { directory, metricsListen: listen, logTo = process.stderr } = options;
  const { store, site } = await inspectDirectory(directory);
  if (site !== undefined && site.isFounding !== true) return options;
  await using stack = new AsyncDisposableStack();
  const monitoring = await startMonitoring({ ...options, listen, logTo, clock: systemClock });
  stack.defer(() => monitoring.close());
  const isSingle = site === undefined && store !== undefined && store.catalog === undefined;
  // A tool may have applied the defaults of a newer Helm chart. That must not move a server's catalog.
  if (isSingle && settings.peers.join() !== settings.self) {
    monitoring.log.warn('This stays a single server. To make it a site, first start it as the only one of node-peers.');
    return { ...options, catalog: undefined };
  }
  refuseUnexpandedSiteKey(settings.siteKey);
  await findEtcd();
  // The file tells commands in the container where the catalog is.
  const configure = async () =>
    void (await ensureSecretFile(directory, nodeConfigName, () => `catalog: ${managedCatalog}`));
  const search = { ...options, ...settings, configure, onWaiting: monitoring.waitFor };
  if (!isSingle && site === undefined && (await joinPeers(search, call))) {
    monitoring.log.info('This node has joined the site of its peers.');
    return options;
  }
  const rootKey = options.rootKey ?? (store?.initialised === true ? undefined : settings.firstRootKey);
  await initSite({ ...search, rootKey }, call);
  monitoring.log.info('This node has founded a site.');
  return options;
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
