/** Runs the server of `dev`, `serve` or `edge serve` until a signal stops it. */

import { flushCompileCache } from 'node:module';
import { raceAbort } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Origins } from '../../base/config/resolve.ts';
import { type CopysetError, isCopysetError } from '../../base/errors.ts';
import { type ExitCode, exitCodes } from '../../clients/terminal/command.ts';
import type { Terminal } from '../../clients/terminal/terminal.ts';
import type { StatusAtEdge } from '../../contracts/admin/edge-service.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import type { ListenAddress, RunningServer, ServerOptions } from '../../server/running-server.ts';
import type { EdgeServerOptions } from '../../server/start-edge.ts';
import { refuseOtherFileOwner } from '../../store/startup/directory/file-owner.ts';
import { stopSignal } from '../common/catch-interrupts.ts';
import { reportError } from '../common/report-error.ts';
import { listenerNames, readAddresses } from './dev-site/addresses.ts';

export type ServerRun = {
  readonly terminal: Terminal;
  /** Stops the server. By default, SIGTERM and SIGINT do. */
  readonly stopping?: AbortSignal;
  /** Called once, when the server is ready to serve clients. */
  readonly onReady: (server: RunningServer) => Promise<void> | void;
  /** Called when the store has failed and is about to be restarted. */
  readonly onFailure: (failure: CopysetError) => void;
};

/** The errors after which a node starts again. It was expelled, or the database has failed or is overloaded. */
const rejoinCodes = ['not_serving', 'kv.unreachable', 'kv.unknown_outcome', 'timeout', 'busy'] as const;

/**
 * Runs a server and restarts it if it fails. Resolves when the server is stopped, or fails again soon after a restart.
 */
export async function runServer(
  configured: ServerOptions,
  { terminal, onReady, onFailure, stopping: given }: ServerRun,
): Promise<ExitCode> {
  const { startServer } = await import('../../server/start.ts');
  const { ProcessState } = await import('../../server/process-state.ts');
  const stopping = given ?? stopSignal();
  await refuseOtherFileOwner(configured.directory);
  const options = await unlessStopped(withPeers(configured, stopping), stopping);
  if (options === undefined) return stoppedEarly(terminal);
  await using stack = new AsyncDisposableStack();
  const outer = await startManaged(stack, options);
  const processState = new ProcessState(options);
  if (options.catalog !== undefined) processState.store.keepVolumes(stack, stopping);
  const start = async (wanted: ServerOptions): Promise<RunningServer | undefined> => {
    try {
      return await unlessStopped(startServer({ ...wanted, ...outer, processState }, { signal: stopping }), stopping);
    } catch (error) {
      // A recovery needs the node's process, and the other members may need its vote.
      if (outer.managed !== undefined && isCopysetError(error, 'catalog.damaged'))
        outer.managed.damagedStart = { reason: error.message, atMs: systemClock.monotonicMs() };
      else if (wanted.catalog === undefined || !isCopysetError(error, ...rejoinCodes)) throw error;
      onFailure(error);
      return start(wanted);
    }
  };
  let again: ServerOptions | undefined;
  const startNext = async () => {
    if (again !== undefined) return start(again);
    const server = await start(options);
    if (server === undefined) return undefined;
    await onReady(server);
    // Node writes its compile cache at exit. A server that is killed would never get the faster start.
    flushCompileCache();
    again = { ...options, ...onSameAddresses(server) };
    return server;
  };
  return await serve({ stopping, terminal, onFailure, startNext });
}

type EdgeRun = Pick<ServerRun, 'terminal' | 'stopping'> & { readonly onReady: (status: StatusAtEdge) => unknown };

/** Works like `runServer`, for an edge. */
export async function runEdge(options: EdgeServerOptions, run: EdgeRun): Promise<ExitCode> {
  const { startEdge } = await import('../../server/start-edge.ts');
  const { terminal, onReady, stopping = stopSignal() } = run;
  let again: EdgeServerOptions | undefined;
  const startNext = async () => {
    const edge = await startEdge(again ?? options);
    if (again === undefined) {
      const status = edge.status();
      await onReady(status);
      again = { ...options, listen: addressOf(status.endpoint), metricsListen: addressOf(status.metrics) };
    }
    return { ...edge, drain: async () => edge[Symbol.asyncDispose]() };
  };
  const onFailure = ({ message }: CopysetError) => terminal.err(`copyset: ${message}. Restarting the edge.\n`);
  return serve({ stopping, terminal, onFailure, startNext });
}

/** The code for managed etcd is loaded on demand, because its libraries delay the start. */
async function startManaged(
  stack: AsyncDisposableStack,
  options: ServerOptions,
): Promise<Pick<ServerOptions, 'managed' | 'outerRunner'>> {
  if (options.catalog !== managedCatalog && options.siteTls === undefined) return {};
  const { startOuterNode } = await import('../../server/start-managed.ts');
  return startOuterNode(stack, options);
}

async function withPeers(options: ServerOptions, signal: AbortSignal): Promise<ServerOptions> {
  if (options.peerSettings === undefined) return options;
  const { findPeers } = await import('../../server/start-managed.ts');
  return findPeers(options, options.peerSettings, { signal });
}

/** Waits for the server to start. Returns undefined if a stop signal interrupted the start. */
async function unlessStopped<T>(starting: Promise<T>, stopping: AbortSignal): Promise<T | undefined> {
  try {
    return await starting;
  } catch (error) {
    if (stopping.aborted) return undefined;
    throw error;
  }
}

function stoppedEarly(terminal: Terminal): ExitCode {
  terminal.err('copyset: stopped before the store was ready\n');
  return exitCodes.ok;
}

type Restartable = Pick<RunningServer, 'failed' | 'drain'>;

type ServeContext = {
  readonly stopping: AbortSignal;
  readonly terminal: Terminal;
  readonly onFailure: ServerRun['onFailure'];
  /** Resolves with undefined if a stop signal has interrupted the start. */
  readonly startNext: () => Promise<Restartable | undefined>;
};

/** If the store fails again within this time, restarting does not help and the process ends with an error. */
const minServedMs = 10_000;

/** Restarts a failed store on the same addresses. Clients see a short interruption. */
async function serve({ stopping, terminal, onFailure, startNext }: ServeContext): Promise<ExitCode> {
  let failedMs = Number.NEGATIVE_INFINITY;
  // Each server gets its own call, because V8 keeps all variables of a waiting function alive. A failed server, or the
  // stack trace of its error, would keep its caches in memory.
  const serveOnce = async (): Promise<ExitCode | 'restart'> => {
    const server = await startNext();
    if (server === undefined) return stoppedEarly(terminal);
    const failure = await failureOf(server, stopping);
    await server.drain();
    if (failure === undefined) return exitCodes.ok;
    const isSoon = systemClock.monotonicMs() - failedMs < minServedMs;
    if (isSoon && failure.code !== 'not_serving') return reportError(failure, terminal, false);
    failedMs = systemClock.monotonicMs();
    onFailure(failure);
    return 'restart';
  };
  for (;;) {
    const outcome = await serveOnce();
    if (outcome !== 'restart') return outcome;
  }
}

/** Waits until the server fails and returns the error. Returns undefined if a signal stops the server first. */
async function failureOf(server: Restartable, stopping: AbortSignal): Promise<CopysetError | undefined> {
  try {
    return await raceAbort(server.failed, stopping);
  } catch {
    return undefined; // Only the stop signal can cause a rejection.
  }
}

/** The options that make a server listen where this one does, even if it was told to pick free ports. */
export function onSameAddresses({ endpoint, admin, metrics }: Pick<RunningServer, 'endpoint' | 'admin' | 'metrics'>) {
  return { listen: addressOf(endpoint), adminListen: addressOf(admin), metricsListen: addressOf(metrics) };
}

/** A site of a development group gets its previous ports again, except where the user has named another one. */
export async function withSavedAddresses(
  options: ServerOptions,
  origins: Origins<(typeof listenerNames)[number]>,
): Promise<ServerOptions> {
  const saved = await readAddresses(options.directory);
  if (saved === undefined) return options;
  const unchosen = listenerNames.filter((name) => origins[name] === 'default' || options[name].port === 0);
  return { ...options, ...Object.fromEntries(unchosen.map((name) => [name, saved[name]])) };
}

function addressOf(url: string): ListenAddress {
  const { hostname, port } = new URL(url);
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) };
}
