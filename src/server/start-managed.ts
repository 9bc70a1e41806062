/** Gives a node with managed etcd its log and its health checks, before its server starts. */
import type { CallOptions } from '../base/async/abort.ts';
import { systemClock } from '../base/clock.ts';
import { createLog } from '../base/observe/log.ts';
import { managedCatalog } from '../contracts/options/values.ts';
import { withNewestCopy } from '../features/backup/catalog-copy/read-copy.ts';
import { enterSite, type PeerSettings, startFormerNode, startManagedNode } from '../store/managed-etcd/start-node.ts';
import { outputTo } from './monitoring/log-output.ts';
import { startMonitoring } from './monitoring/monitoring.ts';
import type { ServerOptions } from './running-server.ts';

/**
 * With the option `node-peers`, makes the data directory a node, and returns the options with which the server starts.
 * While this waits for the peers, /healthz succeeds and /readyz says what is missing.
 */
export async function findPeers(
  options: ServerOptions,
  settings: PeerSettings,
  call: CallOptions,
): Promise<ServerOptions> {
  const { metricsListen: listen, logTo = process.stderr } = options;
  await using stack = new AsyncDisposableStack();
  const startReporter = async () =>
    stack.adopt(await startMonitoring({ ...options, listen, logTo, clock: systemClock }), (each) => each.close());
  const role = await enterSite(options, settings, { ...call, startReporter });
  return role === 'node' ? options : { ...options, catalog: undefined };
}

/** Starts what outlives the restarts of the server, and returns the options that connect the two. */
export async function startOuterNode(
  stack: AsyncDisposableStack,
  options: ServerOptions,
): Promise<Pick<ServerOptions, 'managed' | 'outerRunner'>> {
  const audit = outputTo(options.logTo ?? process.stderr);
  const log = createLog({ level: options.logLevel, clock: systemClock, write: audit.write }, options.logFields);
  if (options.catalog !== managedCatalog) return { outerRunner: await startFormerNode(stack, { ...options, log }) };
  const managed = await startManagedNode(stack, { ...options, audit, log, withNewestCopy });
  return { managed, outerRunner: managed.runner };
}
