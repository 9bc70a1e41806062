/**
 * A leader whose disk is slow delays every commit and every read, but still sends enough heartbeats to stay leader. So
 * each node times the syncs of its own member. If they are slow and those of another voter are much faster, it hands
 * over the leadership, and asks all nodes to call other members. None of this uses the catalog or the node's disk.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import type { BackgroundJob } from '../../../base/jobs/runner.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import { metricIn, readMetrics } from '../../kv/etcd/metrics.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { ManagedNode } from '../managed-node.ts';
import { connectMembers, memberReportCall } from './connection.ts';
import { isMuchFaster, isSilent, type SyncTimes, slowSyncMs } from './core/sync-times.ts';
import { answerOf, type EtcdCalls } from './dependencies.ts';
import type { SlowMember } from './member-disks.ts';

const slowDiskCall = jsonOperation<SlowMember, void>('site.slow-disk');

const rules = { on: 'every-node', withOldCatalog: 'run', isUrgent: true } as const;
const pauseMs = 1_000;
const suspiciousPauseMs = 400;
const announcementPauseMs = 2_000;
const askTimeoutMs = 1_000;
/** The metrics can hang with the disk, and etcd keeps each abandoned request in memory until that ends. */
const metricsTimeoutMs = 5 * 60_000;
/** When commits stop or resume, the nodes notice that one after the other. A difference must outlast this. */
const confirmSilenceMs = 3_000;
const nodesAtOnce = 32;

/** Measuring, judging and announcing are separate jobs, because each of them can wait for something that hangs. */
export function watchDisk(node: ManagedNode): void {
  const { stack, runner, disks } = node;
  node.handle(slowDiskCall.handle((member) => disks.noteSlow(member)));
  const judge = new DiskJudge(node, connectMembers(stack, node)().etcd);
  const judging = stack.use(runner.every('disk of the member', { ...rules, pauseMs }, (call) => judge.round(call)));
  const pace = () => (disks.meter?.isSuspicious === true && !judge.isSlow ? suspiciousPauseMs : pauseMs);
  stack.use(
    runner.every('syncs of the member', { ...rules, pauseMs: pace }, async (call) => {
      await measure(node, call);
      if (!judge.isSlow) judging.wake();
    }),
  );
}

/** The times are etcd's own, so a node whose main thread is busy does not take its disk for slow. */
async function measure({ member: { startedAtMs }, self, tls, disks }: ManagedNode, call: CallOptions): Promise<void> {
  if (startedAtMs === undefined) return;
  const metrics = await readMetrics(self.client, { tls, clock: systemClock, callTimeoutMs: metricsTimeoutMs }, call);
  if (metrics === '') return;
  const read = (name: string) => Number(metricIn(metrics, name));
  disks.measure(startedAtMs, {
    count: read('etcd_disk_wal_fsync_duration_seconds_count'),
    totalMs: 1_000 * read('etcd_disk_wal_fsync_duration_seconds_sum'),
    hasLeader: read('etcd_server_has_leader') === 1,
  });
}

class DiskJudge {
  readonly #node: ManagedNode;
  readonly #etcd: EtcdCalls;
  readonly #announcing: BackgroundJob;
  #behindSinceMs: number | undefined;
  #verdict: SlowMember | undefined;

  constructor(node: ManagedNode, etcd: EtcdCalls) {
    this.#node = node;
    this.#etcd = etcd;
    const paced = { ...rules, pauseMs: announcementPauseMs };
    this.#announcing = node.stack.use(node.runner.every('news of a slow disk', paced, (call) => this.#announce(call)));
  }

  get isSlow(): boolean {
    return this.#verdict !== undefined;
  }

  async round(call: CallOptions): Promise<void> {
    const { disks, self, log, damagedMembers } = this.#node;
    const { times } = disks;
    const syncMs = times && slowSyncMs(times);
    const faster = times === undefined || syncMs === undefined ? [] : await this.#findFaster(times, call);
    if (times === undefined || syncMs === undefined || faster.length === 0) {
      this.#behindSinceMs = undefined;
      this.#verdict = undefined;
      return;
    }
    this.#behindSinceMs ??= systemClock.monotonicMs();
    if (isSilent(times) && systemClock.monotonicMs() - this.#behindSinceMs < confirmSilenceMs) return;
    const wasSlow = this.isSlow;
    this.#verdict = { client: self.client, disk: disks.describeOwn(syncMs) };
    disks.noteSlow(this.#verdict);
    if (!wasSlow) {
      log.warn("The disk of this node's member of etcd is slow.", this.#verdict.disk);
      this.#announcing.wake();
    }
    const successor = faster.find((id) => !damagedMembers.has(id));
    // A leader whose disk hangs sends no heartbeats, so the others have replaced it already.
    if (successor === undefined || isSilent(times)) return;
    // etcd refuses this call unless the member leads. Asking for its status first could wait for the disk.
    await answerOf(this.#etcd.moveLeader(self.client, successor, call));
  }

  /** Returns the ids of the voters with a much faster disk, the fastest first. */
  async #findFaster(own: SyncTimes, call: CallOptions): Promise<string[]> {
    using limit = deadline(systemClock, askTimeoutMs, 'asking the voters about their disks', call);
    const ask = async ({ address }: SiteNode) => {
      const { id, syncs } = (await answerOf(this.#node.ask(address, memberReportCall, undefined, limit))) ?? {};
      return id !== undefined && syncs !== undefined && isMuchFaster(syncs, own) ? [{ id, ...syncs }] : [];
    };
    const voters = this.#otherNodes().filter(({ client }) => this.#node.file.voters.includes(client));
    const faster = (await Promise.all(voters.map(ask))).flat();
    return faster.toSorted((left, right) => left.mostMs - right.mostMs).map(({ id }) => id);
  }

  async #announce(call: CallOptions): Promise<void> {
    const verdict = this.#verdict;
    if (verdict === undefined) return;
    await mapBounded(this.#otherNodes(), nodesAtOnce, async ({ address }) => {
      using limit = deadline(systemClock, askTimeoutMs, 'announcing a slow disk', call);
      await answerOf(this.#node.ask(address, slowDiskCall, verdict, limit));
    });
  }

  #otherNodes(): SiteNode[] {
    const { record, self } = this.#node.file;
    return record.nodes.filter(({ id }) => id !== self.id);
  }
}
