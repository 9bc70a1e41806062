/** Serves the S3 API, either in the main thread or in several data threads. */
import { availableParallelism } from 'node:os';
import { platform } from 'node:process';
import { readCertificate, watchCertificate } from '../api/s3/http/certificate-files.ts';
import type { Address, Certificate, HttpServer } from '../api/s3/http/http-server.ts';
import { defaultS3Limits, minHeldBytes, type S3Limits } from '../api/s3/limits.ts';
import { type ForwardedOptions, forwardedByEdges, forwardedS3 } from '../api/s3/server.ts';
import { systemClock } from '../base/clock.ts';
import { libc } from '../base/os/libc.ts';
import { GiB } from '../base/units.ts';
import type { FrontStatus } from '../contracts/admin/front-status.ts';
import { fixedBytes, maxDefaultThreads } from '../contracts/storage/memory-needs.ts';
import type { Edges } from '../features/edge/site/edges.ts';
import type { Mirror } from '../features/hub/mirror/mirror.ts';
import { type HubSettings, hubBucketsOf } from '../features/hub/settings.ts';
import type { Sites } from '../features/sites/admin/dependencies.ts';
import type { AccessKey } from '../store/access/credentials.ts';
import type { ObjectContext } from '../store/object/context.ts';
import type { BlockThreads } from '../store/rpc/blocks/block-threads.ts';
import type { Storage } from '../store/startup/storage.ts';
import { availableMemory } from './memory-shares.ts';
import { threadFailureCounter } from './monitoring/data-path-metrics.ts';
import type { Monitoring } from './monitoring/monitoring.ts';
import type { ServerOptions } from './running-server.ts';
import { type Services, servicesOf } from './services.ts';
import { apiOnStore, type S3Settings, type ServedAccount, startOnStore } from './start-on-store.ts';
import { startDataThreads } from './threads/data-threads.ts';

type RunningS3Server = {
  readonly address: Address;
  status(): FrontStatus;
  /** Why no requests are served; undefined if they are. */
  problem(): string | undefined;
  setAccount(account: ServedAccount): void;
  drain(deadlineMs: number): Promise<void>;
};

type ReloadableS3Server = RunningS3Server & Pick<HttpServer, 'setCertificate'>;

type ListenSettings = Pick<ServerOptions, 'listen' | 'tls' | 'threads' | 'memoryBytes'>;
type ApiSettings = HubSettings &
  Pick<ServerOptions, 'hostDomains' | 'trustedProxies' | 'region' | 'signatureV2' | 'signOn' | 'kubernetes'>;

type ServeS3Options = {
  readonly account: { readonly key: AccessKey; readonly accountId: string };
  readonly dataKey: Uint8Array | undefined;
  readonly monitoring: Monitoring;
  readonly storage: Storage;
  readonly blockThreads: BlockThreads;
  readonly sites: Pick<Sites, 'forward' | 'serveForwarded' | 'replication'>;
  readonly edges: Pick<Edges, 'credentials' | 's3'>;
  readonly options: ListenSettings & ApiSettings;
  readonly limits: Partial<S3Limits>;
  readonly console: S3Settings['console'];
  readonly mirror?: Mirror | undefined;
};

/** A site and an edge both need these dependencies to serve their clients. */
type ClientDependencies = Pick<ServeS3Options, 'monitoring' | 'limits' | 'blockThreads'> & {
  readonly services: Services;
  readonly context: ObjectContext;
  readonly options: ListenSettings;
};

/** Serves the clients of a site, and the requests that its replicas and edges forward. */
export async function serveS3(deps: ServeS3Options): Promise<RunningS3Server> {
  const { dataKey, storage, monitoring, blockThreads, sites, edges, mirror, limits, console, options } = deps;
  const { key, accountId } = deps.account;
  const { hostDomains: domains, trustedProxies, region, signatureV2 } = options;
  const front = { domains, trustedProxies, region, signatureV2, hubBuckets: hubBucketsOf(options) };
  const issuers = { signOn: options.signOn, kubernetes: options.kubernetes };
  const settings = { ...front, issuers, key, accountId, dataKey, console, mirror: mirror?.settings };
  const services = servicesOf({ storage, sites, mirror });
  const { context } = storage;
  const server = await serveClients({ services, context, monitoring, blockThreads, limits, options }, settings);
  const forwarded = serveReplicas({ storage, sites, edges, mirror, monitoring }, settings);
  const setAccount = (account: ServedAccount) => {
    server.setAccount(account);
    forwarded.setAccount(account);
  };
  return { ...server, setAccount };
}

export async function serveClients(
  deps: ClientDependencies,
  settings: Omit<S3Settings, 'tls'>,
): Promise<RunningS3Server> {
  const { tls: files } = deps.options;
  if (files === undefined) return await serve(deps, settings);
  const tls = await readCertificate(files);
  const server = await serve(deps, { ...settings, tls });
  const { log, runner } = deps.monitoring;
  const onChange = (certificate: Certificate) => server.setCertificate?.(certificate);
  const watching = watchCertificate('S3', { files, current: tls, onChange, runner, log });
  const drain = async (deadlineMs: number) => {
    await Promise.all([watching.stop(), server.drain(deadlineMs)]);
  };
  return { ...server, drain };
}

function serve(deps: ClientDependencies, settings: S3Settings): Promise<ReloadableS3Server> {
  const wanted = threadsFor(deps.options);
  const onFailure = threadFailureCounter(deps.monitoring.metrics);
  return wanted === 0 ? serveInMainThread(deps, settings) : serveInThreads(deps, settings, { wanted, onFailure });
}

/**
 * Serves the requests that replicas and edges forward. They run in the main thread, where their connections arrive.
 * Their responses and documents get the smallest possible memory budgets, in addition to those of the S3 API.
 */
function serveReplicas(
  deps: Pick<ServeS3Options, 'storage' | 'sites' | 'edges' | 'mirror' | 'monitoring'>,
  settings: S3Settings,
) {
  const { storage, sites, edges, mirror, monitoring } = deps;
  const { api, setAccount } = apiOnStore(servicesOf({ storage, sites, mirror }, { canForward: false }), settings);
  const { responses: heldResponseBytes, documents: heldDocumentBytes } = minHeldBytes(defaultS3Limits);
  const options: ForwardedOptions = {
    ...api,
    log: (record) => monitoring.record(record),
    audit: monitoring.s3Audit,
    waiting: () => storage.context.memory.waiting,
    limits: { heldResponseBytes, heldDocumentBytes },
  };
  sites.serveForwarded(forwardedS3(options));
  edges.s3 = forwardedByEdges({ ...options, services: servicesOf({ storage, sites, mirror }) }, edges.credentials);
  return { setAccount };
}

async function serveInMainThread(deps: ClientDependencies, settings: S3Settings): Promise<ReloadableS3Server> {
  const { monitoring, services, context, limits, options } = deps;
  const server = await startOnStore(services, settings, {
    log: (record) => monitoring.record(record),
    audit: monitoring.s3Audit,
    listen: options.listen,
    isReady: () => monitoring.readiness.servesReads,
    waiting: () => context.memory.waiting,
    limits,
  });
  return {
    setCertificate: server.setCertificate,
    setAccount: (account) => server.setAccount(account),
    address: server.address,
    status: () => statusOf(context, settings, { serving: 0, wanted: 0 }),
    problem: () => undefined,
    drain: (deadlineMs) => server.drain(deadlineMs),
  };
}

async function serveInThreads(
  deps: ClientDependencies,
  settings: S3Settings,
  { wanted, onFailure }: { readonly wanted: number; readonly onFailure: () => void },
): Promise<ReloadableS3Server> {
  const { monitoring, services, context, limits } = deps;
  const server = await startDataThreads({
    settings,
    threads: wanted,
    onFailure,
    blockThreads: deps.blockThreads,
    services,
    listen: deps.options.listen,
    limits,
    clock: systemClock,
    record: (request) => monitoring.record(request),
    audit: { ...monitoring.s3Audit, gate: monitoring.audit.gate },
    log: monitoring.log,
    isReady: () => monitoring.readiness.servesReads,
    waiting: () => context.memory.waiting,
  });
  return {
    setCertificate: (certificate) => server.setCertificate(certificate),
    setAccount: (account) => server.setAccount(account),
    address: server.address,
    status: () => statusOf(context, settings, { serving: server.serving, wanted }),
    problem: () => (server.serving === 0 ? 'no data thread is running; see the log' : undefined),
    drain: (deadlineMs) => server.drain(deadlineMs),
  };
}

function statusOf({ memory }: ObjectContext, { tls }: S3Settings, threads: FrontStatus['threads']): FrontStatus {
  // TLS cannot use `sendfile`, so it loses nothing if the system call is not available.
  const lacksSendfile = libc === undefined && tls === undefined;
  return { lacksSendfile, threads, memory: { usedBytes: memory.inUse, limitBytes: memory.capacity } };
}

/** With fewer cores, extra threads only cost memory and CPU time. */
const minCoresForThreads = 4;
/** A thread needs much less, but most of the spare memory is for indexes and the page cache. */
const spareBytesPerThread = GiB / 2;

type Machine = { readonly cores: number; readonly memoryBytes: number; readonly platform: string };

export function threadsFor({ threads, memoryBytes }: Pick<ServerOptions, 'threads' | 'memoryBytes'>): number {
  if (threads !== 'auto') return threads;
  return defaultThreads({ cores: availableParallelism(), memoryBytes: availableMemory(), platform }, memoryBytes);
}

/** Returns the default number of data threads. See docs/design/data-path.md. */
export function defaultThreads({ cores, memoryBytes, platform }: Machine, budgetBytes: number): number {
  // Only Linux distributes connections among several sockets that listen on the same port.
  if (platform !== 'linux') return 0;
  if (cores < minCoresForThreads) return 0;
  // Each thread has its own heap, and a small container may see all the cores of a large machine.
  const fitting = Math.max(2, (memoryBytes - fixedBytes({ budgetBytes })) / spareBytesPerThread);
  return Math.floor(Math.min(cores / 2, fitting, maxDefaultThreads));
}
