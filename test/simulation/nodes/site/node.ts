/**
 * One run of a node, from joining its site until it stops or is expelled. It consists of the real modules, connected as
 * in server/start.ts. The S3 and admin APIs are missing: clients call the object API directly. The jobs in
 * server-jobs.ts run only in a node that has production settings.
 */
import { type CallOptions, raceAbort } from '../../../../src/base/async/abort.ts';
import { InFlight } from '../../../../src/base/async/promises.ts';
import { settlesWithin, steadyClock } from '../../../../src/base/clock.ts';
import { CopysetError, toCopysetError } from '../../../../src/base/errors.ts';
import { Jobs } from '../../../../src/base/jobs/jobs.ts';
import { JobRunner } from '../../../../src/base/jobs/runner.ts';
import { BlockMemory } from '../../../../src/base/memory/block-memory.ts';
import { createLog, type Log } from '../../../../src/base/observe/log.ts';
import { MetricRegistry } from '../../../../src/base/observe/metrics/registry.ts';
import { placesOf } from '../../../../src/contracts/options/initial-volumes.ts';
import { MemoryCache } from '../../../../src/store/cache/memory-cache.ts';
import { continueStamps } from '../../../../src/store/catalog/stamps.ts';
import type { Cluster } from '../../../../src/store/cluster/cluster.ts';
import { type NodeEnvironment, type NodeOptions, openNode } from '../../../../src/store/cluster/open-node.ts';
import { type BackgroundJobs, startBackgroundJobs } from '../../../../src/store/maintenance/background-jobs.ts';
import { defaultObjectLimits } from '../../../../src/store/object/context.ts';
import { createObjectStore } from '../../../../src/store/object/object-store.ts';
import type { ObjectStore } from '../../../../src/store/object/store.ts';
import type { DirectoryOptions } from '../../../../src/store/startup/directory/open-directory.ts';
import type { StoreDirectory } from '../../../../src/store/startup/directory/store-directory.ts';
import { Notices } from '../../../../src/store/startup/notices.ts';
import { assembleStorage, type Storage } from '../../../../src/store/startup/storage.ts';
import type { Process } from '../process.ts';
import type { World } from '../world.ts';
import { type Production, ServerJobs } from './server-jobs.ts';

export const blockBytes = 256;
export const writeQuorum = 2;
export const catalogUrl = 'simulated://catalog';

const limits = { ...defaultObjectLimits, minPartBytes: 0, maxInlineBlocks: 3, minBlockBytes: 1 };
const schedule = { collectPeriodMs: 500, scrubPeriodMs: 20_000, lostAfterMs: 600_000 };
const drainTimeoutMs = 2_000;

export type Node = {
  readonly name: string;
  readonly cluster: Cluster;
  readonly storage: Storage;
  readonly store: ObjectStore;
  readonly directory: StoreDirectory;
  readonly jobs: Jobs;
  readonly background: BackgroundJobs;
  readonly metrics: MetricRegistry;
  readonly process: Process;
  /** Resolves when the node was expelled. */
  readonly failed: Promise<CopysetError>;
  /** Runs a request. When the node stops, it waits a moment for its requests and then aborts them. */
  serve<T>(request: (call: CallOptions) => Promise<T>, abort: AbortController): Promise<T>;
};

export type NodeHardware = Pick<DirectoryOptions, 'home' | 'initialVolumes' | 'drivers' | 'meter'> & {
  readonly process: Process;
  readonly environment: NodeEnvironment;
  readonly rack?: string | undefined;
  readonly production?: Production | undefined;
};

/** Disposing of `stack` stops the node cleanly. */
export async function startNode(stack: AsyncDisposableStack, world: World, hardware: NodeHardware): Promise<Node> {
  const { process, environment, rack, production, ...disks } = hardware;
  const { random } = world;
  const [clock, log, notices] = [steadyClock(process), logOf(world, process), new Notices()];
  const memory = new BlockMemory({ budgetBytes: 0, poisons: true });
  const metrics = new MetricRegistry();
  const root = stack.use(new JobRunner({ clock: process, log }));
  const server = production && new ServerJobs({ stack, process, random, log, metrics, runner: root });
  const own = { ...disks, ...(server && { meter: server.meter }), path: disks.home.root, clock, random, log, memory };
  const options = { ...nodeOptions(process.host, own), rack, runner: root, ...production };
  const opened = await openNode(stack, options, {}, environment);
  const { cluster, catalog, directory } = opened;
  // Without the server's parts, nodes compare their clocks, but the record of the date is left out.
  if (server === undefined) cluster.clocks.countedMs = () => clock.wallMs();
  const dated = await server?.startCatalog(opened);
  const storage = assembleStorage({
    kv: dated?.kv ?? catalog.kv,
    ...(server && { history: server.history }),
    clock,
    stamps: await continueStamps(catalog.kv, dated?.date ?? process, { nodeNumber: cluster.number }),
    raiseBarrier: cluster.raiseBarrier,
    watchForLapse: cluster.watchForLapse,
    keepDeletedMs: 0,
    random,
    cache: new MemoryCache({ capacityBytes: 0 }),
    memoryBytes: 2 ** 24,
    blockMemory: memory,
    verifiedForMs: 0,
    bucketDefaults: { copies: 3, writeQuorum, blockBytes, md5Etags: true },
    limits,
    onBadCopy: (volume, address, error) => notices.badCopy({ volume, address, error }),
    onFailure: (volume, error) => notices.failedCall({ volume, error }),
  });
  const duties = await cluster.start(storage);
  const runner = root.group({
    facts: { isCoordinator: () => duties.isCoordinator(), isCatalogOld: () => storage.history?.isOld === true },
  });
  const jobs = new Jobs(process);
  const deps = { storage, jobs, catalog, directory, notices, log, duties, metrics, ...schedule, ...production };
  const background = await startBackgroundJobs({
    ...deps,
    runner,
    minSlices: world.slices,
    places: placesOf(own.initialVolumes),
  });
  cluster.serveVolumes(background.checkVolumes);
  stack.defer(() => jobs.stop());
  stack.defer(() => background.stop());
  if (dated !== undefined) await server?.startJobs({ ...opened, ...dated, storage, duties, background, runner });
  const serve = acceptRequests(stack, process);
  await cluster.beginServing(`http://${process.host}`, server?.backend);
  const store = createObjectStore(storage.context);
  const { failed } = catalog;
  return { name: cluster.name, cluster, storage, store, directory, jobs, background, metrics, process, failed, serve };
}

function nodeOptions(name: string, own: DirectoryOptions): Omit<NodeOptions, 'runner'> {
  return {
    own,
    url: catalogUrl,
    nodeName: name,
    nodeListen: { host: name, port: 1 },
    listen: { host: name, port: 80 },
    rootKey: { accessKeyId: 'root', secretAccessKey: 'secret' },
    encryptBlocks: 'auto',
    copies: undefined,
    version: 'simulated',
    incomingBytes: 0,
    onWaiting: () => undefined,
  };
}

function acceptRequests(stack: AsyncDisposableStack, process: Process): Node['serve'] {
  const running = new InFlight();
  const aborts = new Set<AbortController>();
  stack.defer(async () => {
    await settlesWithin(running.settled(), drainTimeoutMs, { clock: process });
    for (const abort of aborts) abort.abort(new CopysetError('closed', 'the node is stopping'));
  });
  return (request, abort) => {
    aborts.add(abort);
    const { signal } = abort;
    return raceAbort(running.track(request({ signal })), signal).finally(() => aborts.delete(abort));
  };
}

/** Background jobs log their errors and go on, so a bug shows only in the log. */
function logOf(world: World, process: Process): Log {
  const write = (line: string) => world.note(`${process.host} ${line.replace(/"time":"[^"]*",/, '')}`);
  const log = createLog({ level: 'debug', clock: process, write });
  const at =
    (level: 'debug' | 'info' | 'warn' | 'error'): Log['warn'] =>
    (message, fields) => {
      if (process.state === 'dead') return;
      if (world.isTraced) log[level](message, fields);
      if (fields?.error !== undefined && toCopysetError(fields.error).kind === 'bug') world.fail(fields.error);
    };
  const levels = { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
  const checked: Log = { ...levels, isDebugEnabled: false, with: () => checked };
  return checked;
}
