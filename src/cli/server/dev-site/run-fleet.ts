/**
 * The parent process of `copyset dev --edges`. It runs the site and each member as a child process, so that the user
 * can kill or freeze any of them alone. One that has ended stays down until the user starts it again.
 */

import { join } from 'node:path';
import { anySignal } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import { GiB } from '../../../base/units.ts';
import { devFleetFolder, devMemberNames } from '../../../contracts/admin/dev-site.ts';
import { isEdgeDirectory } from '../../../contracts/admin/edge-directory.ts';
import type { NewEdge } from '../../../contracts/admin/edge-service.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import type { EdgeServerOptions } from '../../../server/start-edge.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { findOrAddEdge, waitUntilAcquainted } from './connect-fleet.ts';
import { exampleBucket } from './connect-sites.ts';
import type { ReadyMember } from './messages.ts';
import { shifted } from './node-options.ts';
import { type NodeProcess, startMemberProcess, startNodeProcess } from './node-process.ts';
import type { RunningSite } from './run-group.ts';

export type RunningMember = ReadyMember & { readonly name: string; readonly dir: string; readonly pid: number };

export type RunningFleet = {
  readonly site: RunningSite;
  /** A bucket that the fleet caches. */
  readonly bucket: string;
  readonly edge: Pick<NewEdge, 'name' | 'accessKeyId' | 'secretAccessKey'>;
  readonly members: readonly RunningMember[];
};

/** `budgetBytes` applies to each member. Without it, a member keeps the budget of its last start. */
export type FleetSize = { readonly memberCount: number; readonly budgetBytes: number | undefined };

/** `reason` continues a sentence after the name, and `command` starts the process again. */
type Down = Pick<RunningMember, 'name' | 'pid'> & { readonly reason: string; readonly command: string };

type FleetRun = FleetSize & {
  /** Called once, when all members serve clients and know each other. */
  readonly onReady: (fleet: RunningFleet) => void;
  /** Called when the site or a member has ended. */
  readonly onDown: (down: Down) => void;
};

const defaultBudgetBytes = 10 * GiB;
const siteName = 'site';

/** Resolves when all processes have ended, usually because a signal has stopped them. Rejects if one fails to start. */
export async function runFleet(options: ServerOptions, run: FleetRun): Promise<void> {
  const stop = new AbortController();
  const stopping = anySignal(stop.signal, stopSignal());
  const ends = new Map<string, Promise<string>>();
  const whenReady = async <Ready>(name: string, dir: string, { ready, ended, pid }: NodeProcess<Ready>) => {
    ends.set(name, ended);
    return { name, ...(await ready), dir, pid };
  };
  try {
    const siteOptions = { ...options, logFields: { logged_by: siteName } };
    const site = await whenReady(siteName, options.directory, startNodeProcess(siteName, siteOptions, stopping));
    const grant = await findOrAddEdge(site.dir, { signal: stopping });
    const members = await Promise.all(
      devMemberNames(run.memberCount).map(async (name, at) => {
        const own = optionsOfMember(options, name, at + 1);
        const budgetBytes = run.budgetBytes ?? (isEdgeDirectory(own.directory) ? undefined : defaultBudgetBytes);
        const child = startMemberProcess(name, { ...own, token: grant.token, budgetBytes }, stopping);
        return await whenReady(name, own.directory, child);
      }),
    );
    const directories = members.map(({ dir }) => dir);
    await waitUntilAcquainted(directories, { signal: stopping });
    run.onReady({ site, members, ...describeGrant(grant) });
    await Promise.all(
      [site, ...members].map(async (child) => {
        const { name, pid } = child;
        const reason = (await ends.get(name)) ?? '';
        if (!stopping.aborted) run.onDown({ name, pid, reason, command: restartCommand(child, options) });
      }),
    );
  } catch (error) {
    if (!stopping.aborted) throw error;
  } finally {
    stop.abort();
    await Promise.all(ends.values());
  }
}

function describeGrant({
  name,
  buckets,
  accessKeyId,
  secretAccessKey,
}: NewEdge): Pick<RunningFleet, 'bucket' | 'edge'> {
  const bucket = buckets.includes(exampleBucket) ? exampleBucket : (buckets[0] as string);
  return { bucket, edge: { name, accessKeyId, secretAccessKey } };
}

/** The options are picked one by one, because the site's secrets must not reach a member. */
function optionsOfMember(site: ServerOptions, machine: string, portOffset: number): EdgeServerOptions {
  const { tls, hostDomains, trustedProxies = [], region, hubApi, hubApiBuckets } = site;
  const { threads, memoryBytes, logLevel, drainTimeoutMs, encryptBlocks } = site;
  return {
    directory: join(site.directory, devFleetFolder, machine),
    machine,
    listen: shifted(site.listen, portOffset),
    metricsListen: shifted(site.metricsListen, portOffset),
    memberListen: { host: '127.0.0.1', port: 0 },
    logFields: { logged_by: machine },
    tls,
    hostDomains,
    trustedProxies,
    region,
    hubApi,
    hubApiBuckets,
    threads,
    memoryBytes,
    logLevel,
    drainTimeoutMs,
    encryptBlocks,
  };
}

function restartCommand({ name, dir, endpoint, metrics }: RunningMember, options: ServerOptions): string {
  const { tls, differences = 'auto' } = options;
  const command =
    name === siteName
      ? ['dev', '--edges', '0', ...(differences === 'auto' ? [] : ['--differences', differences])]
      : ['edge', 'serve', '--machine', name, '--member-listen', '127.0.0.1:0'];
  const ports = ['--listen', new URL(endpoint).host, '--metrics-listen', new URL(metrics).host];
  const certificate = tls === undefined ? [] : ['--tls-cert', tls.cert, '--tls-key', tls.key];
  return sh`copyset ${command} --dir ${dir} ${ports} ${certificate}`;
}
