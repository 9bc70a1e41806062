/** Starts the process of an edge: its directory, its S3 API, its metrics, and the admin API on a Unix socket. */
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { startLocalAdmin } from '../api/admin/http/server.ts';
import { defaultS3Limits } from '../api/s3/limits.ts';
import { fromUtf8, utf8 } from '../base/bytes.ts';
import { systemClock } from '../base/clock.ts';
import type { Address } from '../base/config/value.ts';
import { CopysetError } from '../base/errors.ts';
import { trimPauseMs } from '../base/memory/block-memory.ts';
import { version } from '../base/version.ts';
import type { AdminService } from '../contracts/admin/contract.ts';
import { edgeSettingsName as settingsPath } from '../contracts/admin/edge-directory.ts';
import type { EdgeService, StatusAtEdge } from '../contracts/admin/edge-service.ts';
import { operationNames } from '../contracts/admin/operations.ts';
import { unreadLogIssues } from '../contracts/admin/unread-log.ts';
import { lowestFormatLevel, requireReleasedLevel } from '../contracts/storage/format-level.ts';
import { openEdge } from '../features/edge/edge.ts';
import type { MemberSettings } from '../features/edge/fleet/membership.ts';
import { defineAtEdge } from '../features/edge/metrics.ts';
import { edgeOptions } from '../features/edge/options.ts';
import type { ServedView } from '../features/edge/served-view.ts';
import { parseToken } from '../features/edge/site/token.ts';
import { viewLimits } from '../features/edge/view.ts';
import { hubBucketsOf } from '../features/hub/settings.ts';
import { type Disk, readWholeFile, replaceFile } from '../store/disk/disk.ts';
import { openOsDisk } from '../store/disk/os/os-disk.ts';
import { BlockThreads } from '../store/rpc/blocks/block-threads.ts';
import { lockEdgeDirectory, migrateEdgeDirectory, openEdgeStorage } from '../store/runtime/edge-storage.ts';
import { type BlockEncryption, encryptsBlocks } from '../store/startup/options.ts';
import { divideMemory } from './memory-shares.ts';
import { memoryMetrics } from './monitoring/data-path-metrics.ts';
import { startMonitoring } from './monitoring/monitoring.ts';
import type { ServerOptions } from './running-server.ts';
import { serveClients } from './serve-s3.ts';
import type { S3Settings } from './start-on-store.ts';
import { urlOf } from './url.ts';

type Shared = 'directory' | 'listen' | 'metricsListen' | 'tls' | 'hostDomains' | 'trustedProxies' | 'region';
type Operating = 'threads' | 'memoryBytes' | 'logLevel' | 'logFields' | 'drainTimeoutMs' | 'hubApi' | 'hubApiBuckets';

export type EdgeServerOptions = Pick<ServerOptions, Shared | Operating> & {
  /** The next three are stored in the directory, so only the first start needs the token and the budget. */
  readonly token?: string | undefined;
  readonly budgetBytes?: number | undefined;
  readonly upstream?: readonly string[] | undefined;
  readonly publicMaxAgeMs?: number | undefined;
  /** Either address makes the edge a member of a fleet, under the name `machine`. */
  readonly memberListen?: Address | undefined;
  readonly memberAddress?: Address | undefined;
  readonly machine?: string | undefined;
  readonly encryptBlocks?: BlockEncryption | undefined;
  readonly logTo?: Writable | undefined;
};

export type RunningEdge = AsyncDisposable & {
  status(): StatusAtEdge;
  /** Resolves if the catalog turns out to be damaged. It is deleted when the edge stops. */
  readonly failed: Promise<CopysetError>;
};

type Settings = { readonly token: string; readonly budgetBytes: number; readonly upstream?: readonly string[] };

const verifiedForMs = 10 * 60_000;

export async function startEdge(options: EdgeServerOptions): Promise<RunningEdge> {
  await using stack = new AsyncDisposableStack();
  const { directory } = options;
  const home = await lockEdgeDirectory(stack, directory);
  const { budgetBytes, upstream: addresses, ...settings } = await settle(home, options);
  const token = parseToken(settings.token);
  const { metricsListen: listen, logLevel, logFields, logTo = process.stderr } = options;
  const monitoring = await startMonitoring({
    directory,
    listen,
    logLevel,
    logFields,
    logTo,
    clock: systemClock,
    isEdge: true,
  });
  stack.defer(() => monitoring.close());
  const { log, audit, metrics, readiness, runner } = monitoring;
  const shares = divideMemory(options.memoryBytes, defaultS3Limits);
  const { context, failed } = await openEdgeStorage(stack, {
    ...shares,
    directory,
    limits: viewLimits,
    verifiedForMs,
    log,
    metrics,
  });
  memoryMetrics(metrics, context);
  const trimming = { on: 'every-node', withOldCatalog: 'run', pauseMs: trimPauseMs } as const;
  stack.use(runner.every('memory trimmer', trimming, async () => context.blockMemory.trim()));
  const disks = { home, blocksDisk: openOsDisk(join(directory, 'blocks')), budgetBytes, verifiedForMs };
  const blockThreads = new BlockThreads();
  const asMember = memberOf(options);
  const member = asMember && { ...asMember, threads: blockThreads };
  const { publicMaxAgeMs = edgeOptions.publicMaxAgeMs.default } = options;
  const link = { token, addresses, blockThreads };
  const edge = await openEdge(stack, {
    memoryBytes: options.memoryBytes,
    publicMaxAgeMs,
    ...disks,
    ...link,
    context,
    member,
    clock: systemClock,
    log,
    runner,
  });
  const { services, view } = edge;
  const deps = { services, context, monitoring, blockThreads, limits: shares.s3Api, options };
  const s3 = await serveClients(deps, s3SettingsOf(options, { ...token, publicMaxAgeMs }, view.served));
  stack.defer(() => s3.drain(options.drainTimeoutMs));
  view.onServed = (served) => s3.setAccount({ accountId: served.accountId, view: served });
  view.onServed(view.served);
  const endpoint = urlOf(s3.address, options.tls === undefined ? 'http' : 'https');
  const status = () => {
    const ofEdge = edge.status();
    const issues = [...ofEdge.issues, ...unreadLogIssues(audit.trouble)];
    return { ...ofEdge, issues, version, endpoint, metrics: monitoring.url, front: s3.status() };
  };
  const admin = await startLocalAdmin({ service: serviceOf(status, edge.warmEdge), directory, log, audit });
  stack.defer(() => admin.close());
  monitoring.showEdge(status);
  defineAtEdge(metrics, status, edge.evictedBytes);
  readiness.serve(() => [status().state === 'removed' ? 'the edge was removed' : undefined, s3.problem()]);
  stack.defer(() => readiness.drain());
  const running = stack.move();
  return { status, failed, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

function memberOf(options: EdgeServerOptions): MemberSettings | undefined {
  const { memberListen, memberAddress: address, machine: name = hostname() } = options;
  const listen = memberListen ?? (address && { ...address, host: address.host.includes(':') ? '::' : '0.0.0.0' });
  return listen && { name, listen, address, encryptsBlocks: encryptsBlocks(options) };
}

/** Combines the options with those of the last start, migrates an old directory, and stores the result. */
async function settle(home: Disk, { token, budgetBytes, upstream }: EdgeServerOptions): Promise<Settings> {
  const bytes = await readWholeFile(home, settingsPath);
  const stored = bytes && (JSON.parse(fromUtf8(bytes) ?? '') as Settings & { readonly format?: number });
  const level = stored ? requireReleasedLevel(stored.format, `The edge in ${home.root}`) : lowestFormatLevel;
  const others = stored ? [] : (await home.list('')).filter((name) => !/^(lock|lost\+found|edge\.json)/.test(name));
  if (others.length > 0)
    throw new CopysetError('not_empty', `${home.root} holds ${others[0]}; choose an empty directory for an edge`);
  // The addresses belong to the upstream of the old token.
  const kept = token === undefined || token === stored?.token ? stored : { budgetBytes: stored?.budgetBytes };
  const next = {
    ...kept,
    format: Math.max(level, lowestFormatLevel),
    ...(token && { token }),
    ...(budgetBytes && { budgetBytes }),
    ...(upstream && { upstream }),
  };
  if (!('token' in next) || next.budgetBytes === undefined) {
    const advice = '`copyset edge add NAME --buckets BUCKET` at the upstream prints the token';
    throw new CopysetError('request.invalid', `The first start of an edge needs --token and --budget. ${advice}`);
  }
  parseToken(next.token ?? '');
  if (level < lowestFormatLevel) await migrateEdgeDirectory(home, viewLimits);
  // A full disk must not prevent a restart.
  if (JSON.stringify(next) !== JSON.stringify(stored))
    await replaceFile(home, settingsPath, utf8(JSON.stringify(next)));
  return next as Settings;
}

function s3SettingsOf(options: EdgeServerOptions, edge: S3Settings['edge'], view: ServedView) {
  const { region, trustedProxies, hostDomains: domains } = options;
  const front = { signatureV2: 'on', region, trustedProxies, domains } as const;
  return { ...front, hubBuckets: hubBucketsOf(options), edge, view, accountId: view.accountId, dataKey: undefined };
}

function serviceOf(status: () => StatusAtEdge, warmEdge: EdgeService['warmEdge']): AdminService {
  const refuse = () => {
    const details = { hint: 'run the command at the upstream' };
    throw new CopysetError('request.invalid', 'This is an edge, which has only `status` and `warmup`', { details });
  };
  const refused = Object.fromEntries(operationNames.map((name) => [name, refuse]));
  return { ...refused, statusAtEdge: async () => status(), warmEdge } as unknown as AdminService;
}
