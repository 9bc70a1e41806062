/** Starts the jobs of bucket replication, and implements the contract in replication.ts. */
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../base/errors.ts';
import { findBucket, listBuckets } from '../catalog/buckets.ts';
import { logHeadCodec, logHeadKey } from '../catalog/records/bucket-log.ts';
import { isHome, isReplica, isReplicated, type ReplicatedBucket, readLinkReports } from '../catalog/replicated.ts';
import { readRecord, unchanged } from '../catalog/stored.ts';
import { BackgroundJob } from '../jobs/background-job.ts';
import { acceptOffer, changeReplicas, detach, refuseUnfinishedScan, setReplicas } from './bucket-sites.ts';
import { deleteLeftovers, dropTombstones } from './housekeeping.ts';
import { offerBucket } from './link/messages.ts';
import { serveBlocks } from './link/serve-blocks.ts';
import { serveLinks } from './link/serve-links.ts';
import { readLinkStatus } from './link-status.ts';
import { Links } from './links.ts';
import { LogWriter } from './log/log-writer.ts';
import { trimLog } from './log/trim-log.ts';
import { answering, type GroupView } from './peers.ts';
import type { Replication, ReplicationLimits, ReplicationOptions } from './replication.ts';
import { catchUp, rejoin } from './wait-for-link.ts';

const defaultLimits: ReplicationLimits = { maxLogChanges: 10_000_000, keepTombstonesMs: 24 * 60 * 60_000 };
/** How often the change log is read while a replica waits for it. This pause adds to the lag of an idle link. */
const logPauseMs = 100;
const linksPauseMs = 1_000;
const trimPauseMs = 2_000;
/** Dropping tombstones reads all of them, so it runs a few times in their lifetime. */
const tombstonePauseMs = { min: 1_000, max: 60 * 60_000 };

type Parts = ReplicationOptions & {
  readonly limits: ReplicationLimits;
  readonly writer: LogWriter;
  readonly links: Links;
};

export function startReplication(options: ReplicationOptions): Replication {
  const { context, peers, log, wallMs } = options;
  const { kv, clock, random } = context;
  const stopping = new AbortController();
  const writer = new LogWriter({ kv, random, log, wallMs, signal: stopping.signal });
  const links = new Links(options);
  const jobs = startJobs({ ...options, limits: { ...defaultLimits, ...options.limits }, writer, links });
  const member = async (call: CallOptions) => ({ context, peers, group: requireGroup(await options.readGroup(call)) });
  const accept = answering(offerBucket, async (offer, peer, call) => {
    await acceptOffer(await member(call), { ...offer, home: peer.name }, call);
    jobs.links.wake();
    return {};
  });
  return {
    methods: [...serveLinks({ kv, clock, writer, wallMs }), serveBlocks(context.blocks), accept],
    replicate: async (name, sites, call = {}) => setReplicas(await member(call), { name, sites }, call),
    stopReplicating: async (name, { force, ...call } = {}) => {
      const { record } = await findBucket(kv, name, call);
      if (force !== true) await refuseUnfinishedScan(kv, record, call);
      await detach(kv, record, call);
      jobs.links.wake();
    },
    rejoin: (name, call = {}) => rejoin(options, name, call),
    catchUp: (name, call = {}) => catchUp(options, name, call),
    status: async (call = {}) => {
      // The pending changes should include the latest writes. If the catalog refuses commits, older numbers must do.
      await writer.catchUp(call).catch(throwIfBug);
      return readLinkStatus(kv, wallMs(), call);
    },
    receivedBytes: () => links.receivedBytes(),
    stop: async () => {
      stopping.abort(new CopysetError('closed', 'replication is stopping'));
      await Promise.all(Object.values(jobs).map((job) => job.stop()));
      await Promise.all([links.run(undefined, []), writer.settled()]);
    },
  };
}

function requireGroup(group: GroupView | undefined): GroupView {
  if (group !== undefined) return group;
  throw new CopysetError(
    'precondition_failed',
    'This site is not connected to others. Begin with `copyset site invite`',
  );
}

function startJobs(parts: Parts) {
  const { context, log, writer, limits, wallMs } = parts;
  const { kv, clock } = context;
  const start = (name: string, pauseMs: number, round: (call: CallOptions) => Promise<unknown>) =>
    new BackgroundJob({ name, clock, log, pauseMs, round: async (signal) => void (await round({ signal })) });
  // A site that is in no group, and has cleaned up since it was, does not read its buckets.
  const state = { mayHaveRecords: true };
  const whenInUse = (round: (call: CallOptions) => Promise<void>) => async (call: CallOptions) =>
    parts.isCoordinator() && state.mayHaveRecords ? round(call) : undefined;
  const tombstonesMs = Math.min(tombstonePauseMs.max, Math.max(tombstonePauseMs.min, limits.keepTombstonesMs / 4));
  return {
    writer: start('writer of the bucket logs', logPauseMs, async (call) => writer.hasListeners && writer.catchUp(call)),
    links: start('links', linksPauseMs, async (call) => {
      if (!parts.isCoordinator()) return parts.links.run(undefined, []);
      const group = await parts.readGroup(call);
      if (group === undefined && !state.mayHaveRecords) return;
      await runLinks(parts, group, call);
      if (group === undefined) await deleteLeftovers(kv, call);
      state.mayHaveRecords = group !== undefined;
    }),
    trimmer: start(
      'trimmer of the bucket logs',
      trimPauseMs,
      whenInUse((call) => trimLogs(parts, call)),
    ),
    tombstones: start(
      'tombstones',
      tombstonesMs,
      whenInUse(async (call) => {
        for (const bucket of (await listBuckets(kv, call)).filter(isReplicated))
          await dropTombstones({ kv, limits, nowMs: wallMs() }, bucket, call);
      }),
    ),
  };
}

async function runLinks(parts: Parts, group: GroupView | undefined, call: CallOptions): Promise<void> {
  const { kv } = parts.context;
  const buckets = (await listBuckets(kv, call)).filter(isReplicated);
  const hasDeparted = (view: GroupView | undefined, { sites }: ReplicatedBucket) =>
    view?.self.name !== sites.self || !view.sites.some(({ name }) => name === sites.home);
  await parts.links.run(
    group,
    buckets.filter((bucket) => !hasDeparted(group, bucket) && isReplica(bucket)),
  );
  // The group is read again after the buckets, so that a site which has just joined does not look like a removed one.
  const now = await parts.readGroup(call);
  const isMember = (site: string) => now?.sites.some(({ name }) => name === site) === true;
  for (const bucket of buckets) {
    if (now === undefined || hasDeparted(now, bucket)) {
      await detach(kv, bucket, call);
      parts.log.warn('A bucket is no longer replicated, because its home and this site are not in one group.', {
        bucket: bucket.name,
      });
    } else if (isHome(bucket) && !bucket.sites.replicas.every(isMember)) {
      const gone = bucket.sites.replicas.filter((site) => !isMember(site));
      const change = (replicas: readonly string[]) => replicas.filter((site) => !gone.includes(site));
      await changeReplicas(kv, { bucket, self: now.self, change }, call);
    }
  }
}

async function trimLogs(parts: Parts, call: CallOptions): Promise<void> {
  const { context, log, writer, limits, wallMs } = parts;
  const { kv } = context;
  const generation = (await writer.catchUp(call))?.generation;
  const group = await parts.readGroup(call);
  const rules = { kv, log, nowMs: wallMs(), maxLogChanges: limits.maxLogChanges, isSpaceNeeded: parts.isSpaceNeeded() };
  for (const bucket of (await listBuckets(kv, call)).filter(isHome)) {
    // The log is opened even if no replica has asked for it, because it counts the pending changes.
    const stored = await readRecord(kv, logHeadCodec, logHeadKey(bucket.id), call);
    const isOpen = stored !== undefined && stored.record.generation === generation;
    const head = isOpen ? stored : (await writer.open(bucket.id, call)).head;
    const reports = await readLinkReports(kv, bucket.id, call);
    for (const report of reports.values()) {
      // A site that was rebuilt has a new number, and has nothing of what its predecessor reported.
      const { site, siteNumber } = report.record;
      const isReplaced = group?.sites.some(({ name, number }) => name === site && number > siteNumber);
      if (isReplaced === true) await kv.commit({ expect: [unchanged(report)], delete: [report.key] }, call);
    }
    await trimLog(rules, { bucket, head, reports }, call);
  }
  await deleteLeftovers(kv, call);
}
