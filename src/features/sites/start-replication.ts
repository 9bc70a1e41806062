/** Starts the jobs of bucket replication, and implements the contract in replication.ts. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { BackgroundJob, JobRunner } from '../../base/jobs/runner.ts';
import { dayMs, GiB, hourMs, KiB } from '../../base/units.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isReplicated, isWriter } from '../../store/catalog/replicated.ts';
import { acceptOffer, setRoles } from './bucket-sites.ts';
import { CatchUp, serveConfirmations } from './catch-up.ts';
import { dropAllTombstones } from './drop-tombstones.ts';
import { servePresence } from './enable-object-lock.ts';
import { followGroup, lossesWithout } from './follow-group.ts';
import { type GuardParts, guardStore } from './guard.ts';
import { deleteLeftovers } from './housekeeping.ts';
import { LinkSignals } from './link/link-signals.ts';
import { serveLogWatch } from './link/log-watch.ts';
import { offerBucket } from './link/messages.ts';
import { serveBlocks } from './link/serve-blocks.ts';
import { serveLinks } from './link/serve-links.ts';
import { readStatus } from './link-status.ts';
import { Links } from './links.ts';
import { BucketLogTrimmer } from './log/log-trimmer.ts';
import { LogWriter } from './log/log-writer.ts';
import type { SiteParts } from './parts.ts';
import { answering, type GroupView, type PeerMethod } from './peers.ts';
import type { PartnerOptions, Replication, ReplicationLimits, ReplicationOptions } from './replication.ts';
import { withCurrentRoles } from './roles/agree.ts';
import { serveEnlisting } from './roles/become-writer.ts';
import { serveCopies } from './roles/copies.ts';
import { serveMoves } from './roles/move-home.ts';
import { RoleExchange } from './roles/role-exchange.ts';
import { surveyGroup } from './roles/survey-group.ts';
import { previewTakeOver, serveFailovers, takeOver } from './roles/take-over.ts';
import { rejoin } from './run-rejoin.ts';
import { sendDataFirst } from './standby/data-first.ts';
import { serveData } from './standby/data-receiver.ts';
import { DataSender } from './standby/data-sender.ts';
import { PartSender } from './standby/part-sender.ts';
import { stopReplicating } from './stop-replicating.ts';
import { KeptVersionsMonitor, readKept } from './undo/kept-monitor.ts';
import { Restorer } from './undo/restore-versions.ts';
import { undoService } from './undo/undo-deletes.ts';
import { unreplicatedService } from './unreplicated/service.ts';
import { sourceFor, UnseenWrites } from './unseen-writes.ts';
import { loadVerification, verificationMethods, verifyWhatIsDue } from './verify/start.ts';

const defaultLimits: ReplicationLimits = {
  maxLogChanges: 10_000_000,
  maxLogBytes: 8 * GiB,
  // Every busy link has a connection, and wire/listen.ts accepts 2,048 from one site.
  maxBuckets: 1_000,
  keepTombstonesMs: dayMs,
  undoWindowMs: dayMs,
  massDeletePercent: 20,
  maxBytesAfterCommit: 64 * KiB,
};
/** How often the change log is read while a replica waits for it. This pause adds to the lag of an idle link. */
const logPauseMs = 100;
const linksPauseMs = 1_000;
const trimPauseMs = 2_000;
const verifyPauseMs = { min: 1_000, max: 60_000 };
/** The job that drops tombstones reads all of them, so it pauses much longer than it works. */
const tombstonePauseMs = { min: 1_000, usual: 5 * 60_000, max: hourMs, perMsOfWork: 10 };

type Parts = GuardParts & { readonly links: Links; readonly partSender: PartSender };

export function startReplication(options: ReplicationOptions): Replication {
  const { context, log, wallMs } = options;
  const { kv, random } = context;
  const stopping = new AbortController();
  const writer = new LogWriter({ kv, random, log, wallMs, signal: stopping.signal });
  const limits = { ...defaultLimits, ...options.limits };
  const onNewRoles = () => linking.wake();
  const site: SiteParts = {
    ...options,
    limits,
    writer,
    stopping: stopping.signal,
    signals: new LinkSignals(),
    onNewRoles,
  };
  const parts = withComponents(site);
  const jobs = options.runner.group();
  const linking = startJobs(parts, jobs);
  const restorer = new Restorer(parts);
  const unseenWrites = new UnseenWrites(parts);
  return {
    methods: [...methodsOf(parts), ...restorer.methods],
    undo: { ...undoService({ ...parts, restorer }), ...unreplicatedService({ ...parts, restorer }) },
    kept: (call = {}) => readKept(parts, call),
    replicate: async (name, change, call = {}) =>
      setRoles(parts, { group: await requireGroup(parts, call), name, change }, call),
    stopReplicating: (name, call = {}) => stopReplicating(parts, name, call),
    survey: async (call = {}) => surveyGroup(parts, await requireGroup(parts, call), call),
    lossesWithout: async (name, call = {}) => lossesWithout(parts, await requireGroup(parts, call), name, call),
    followGroup: async (call = {}) => followGroup(parts, await context.buckets.where(isReplicated, call), call),
    previewTakeOver: (name, call = {}) => previewTakeOver(parts, name, call),
    takeOver: (name, call = {}) => takeOver(parts, name, call),
    rejoin: (name, call = {}) => rejoin(parts, name, call),
    verify: async function* (request, call = {}) {
      yield* (await loadVerification()).verifySites(parts, request, call);
    },
    awaitForwarded: (write, call = {}) => unseenWrites.awaitOrRecord(write, call),
    flush: (name, call = {}) => flush(parts, name, call),
    guard: (store) => guardStore(parts, sendDataFirst(parts, store)),
    status: async (call = {}) => {
      // The pending changes should include the latest writes. If the catalog refuses commits, the status has older
      // numbers.
      await writer.catchUp(call).catch(throwIfBug);
      return readStatus(parts, parts.links.problems(), call);
    },
    receivedBytes: () => parts.links.receivedBytes(),
    stop: async () => {
      stopping.abort(new CopysetError('closed', 'replication is stopping'));
      await jobs.stop();
      await Promise.all([parts.links.run(undefined, []), parts.exchange.run(undefined), writer.settled()]);
      await parts.sender.settled();
    },
  };
}

function withComponents(site: SiteParts): Parts {
  const sender = new DataSender(site);
  const senders = { sender, partSender: new PartSender(site, sender) };
  return { ...site, ...senders, catchUp: new CatchUp(site), exchange: new RoleExchange(site), links: new Links(site) };
}

function flush(parts: Parts, name: string, { site, ...call }: PartnerOptions): Promise<void> {
  const confirm = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket) || !isWriter(bucket.sites)) return;
    const partner = sourceFor(bucket, site);
    if (partner !== undefined) await parts.catchUp.waitFor(bucket, partner, call);
  };
  return withCurrentRoles(parts, name, confirm, call);
}

function methodsOf(parts: Parts): PeerMethod[] {
  const accept = answering(offerBucket, async (offer, peer, call) => {
    await acceptOffer(parts, { ...offer, self: (await requireGroup(parts, call)).self, from: peer.name }, call);
    return {};
  });
  const roles = [serveCopies, serveConfirmations, serveEnlisting, serveMoves, serveFailovers, servePresence];
  return [
    ...serveLinks(parts),
    serveLogWatch(parts),
    serveBlocks(parts.context.blocks, parts.differences),
    ...serveData(parts, (site, bytes) => {
      parts.links.inboundFrom(site).receivedBytes += bytes;
    }),
    accept,
    ...roles.map((serve) => serve(parts)),
    ...verificationMethods(parts),
  ];
}

async function requireGroup({ readGroup }: SiteParts, call: CallOptions): Promise<GroupView> {
  const group = await readGroup(call);
  if (group !== undefined) return group;
  throw new CopysetError(
    'precondition_failed',
    'This site is not connected to others. Begin with `copyset site invite`',
  );
}

/**
 * Returns the job that starts and stops the links. All jobs run with an old catalog, because the sites compare their
 * positions, and hold a bucket that was restored.
 */
function startJobs(parts: Parts, jobs: JobRunner): BackgroundJob {
  const { context, writer, limits, verifyPeriodMs = 0 } = parts;
  const urgent = { on: 'every-node', withOldCatalog: 'run', isUrgent: true } as const;
  const scanning = { on: 'coordinator', withOldCatalog: 'run', stalledAfterMs: dayMs } as const;
  // A site that is in no group stops reading its buckets once it has deleted the records that replication has left.
  const state = { mayHaveRecords: true, mayHaveKept: true };
  const trimmer = new BucketLogTrimmer(parts);
  const keptMonitor = new KeptVersionsMonitor(parts);

  jobs.every('writer of the bucket logs', { ...urgent, pauseMs: logPauseMs, stalledAfterMs: hourMs }, async (call) => {
    if (writer.hasListeners) await writer.catchUp(call);
  });
  const linking = jobs.every('links', { ...urgent, pauseMs: linksPauseMs, stalledAfterMs: hourMs }, async (call) => {
    const group = await parts.readGroup(call);
    await parts.exchange.run(group);
    if (group === undefined && !state.mayHaveRecords) return;
    const buckets = await context.buckets.where(isReplicated, call);
    await parts.links.run(
      group,
      buckets.filter(({ sites }) => group?.self.name === sites.self),
    );
    if (!parts.isCoordinator()) return;
    await followGroup(parts, buckets, call);
    if (group === undefined) await deleteLeftovers(context, call);
    state.mayHaveRecords = group !== undefined;
  });
  jobs.every('trimmer of the bucket logs', { ...scanning, pauseMs: trimPauseMs }, async (call) => {
    if (state.mayHaveRecords) await trimmer.round(call);
  });
  // Kept versions outlive the replication of their bucket, and the site's membership in a group.
  jobs.every('deleted versions', { ...scanning, pauseMs: trimPauseMs }, async (call) => {
    if (state.mayHaveRecords || state.mayHaveKept) state.mayHaveKept = await keptMonitor.round(call);
  });
  if (verifyPeriodMs > 0) {
    const pauseMs = Math.min(verifyPauseMs.max, Math.max(verifyPauseMs.min, verifyPeriodMs / 4));
    const stalledAfterMs = Math.max(dayMs, verifyPeriodMs);
    jobs.every('verification between sites', { ...scanning, pauseMs, stalledAfterMs }, async (call, control) => {
      if (state.mayHaveRecords) await verifyWhatIsDue(parts, { ...call, onProgress: control.noteProgress });
    });
  }
  let workedMs = 0;
  jobs.every('tombstones', { ...scanning, pauseMs: () => pauseOfTombstones(limits, workedMs) }, async (call) => {
    const beganMs = context.clock.monotonicMs();
    const wasNearLimit = state.mayHaveRecords && (await dropAllTombstones(parts, call));
    workedMs = wasNearLimit ? 0 : context.clock.monotonicMs() - beganMs;
  });
  return linking;
}

function pauseOfTombstones({ keepTombstonesMs }: ReplicationLimits, workedMs: number): number {
  const { min, usual, max, perMsOfWork } = tombstonePauseMs;
  return Math.max(min, Math.min(max, keepTombstonesMs / 4, usual + perMsOfWork * workedMs));
}
