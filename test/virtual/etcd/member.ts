/**
 * Models the guarantees of Raft, but not its messages. A leader must reach a majority, and has the newest data of that
 * majority. A write takes effect at one moment, on all members that the leader then reaches. The others lag until it
 * reaches them again. An idle cluster costs nothing, because it notices a failure only when a client calls.
 */
import { connects, travelMs } from '../network/links.ts';
import type { VirtualProcess } from '../process.ts';
import { random } from '../random.ts';
import { nowMs, sleep } from '../scheduler.ts';
import type { ServerCall } from './channel.ts';
import type { DataFile } from './data-file.ts';
import type { Database } from './database.ts';
import { append } from './log.ts';
import type { Settings } from './settings.ts';
import type { Outcome } from './transaction.ts';
import { GrpcError } from './wire.ts';

/** These are etcd's defaults. An election begins after one to two of its timeouts. */
const heartbeatMs = 100;
const electionTimeoutMs = 1_000;
const requestTimeoutMs = 7_000;

type Cluster = {
  /** The latest process of each member that has ever started. */
  readonly members: Map<number, Member>;
  leader?: Member | undefined;
  electionMs?: number | undefined;
};

const clusters = new Map<number, Cluster>();

export function noLeaderError(): GrpcError {
  return new GrpcError('UNAVAILABLE', 'etcdserver: no leader');
}

export class Member {
  readonly settings: Settings;
  readonly file: DataFile;
  readonly #process: VirtualProcess;
  readonly #cluster: Cluster;
  #lastLedMs = Number.NEGATIVE_INFINITY;

  constructor(process: VirtualProcess, settings: Settings, file: DataFile) {
    this.#process = process;
    this.settings = settings;
    this.file = file;
    this.#cluster = clusters.get(settings.clusterId) ?? { members: new Map() };
    this.#cluster.members.set(settings.self.id, this);
    clusters.set(settings.clusterId, this.#cluster);
    this.leader();
  }

  get database(): Database {
    return this.file.state.database;
  }

  /** After its start, etcd serves no client until it has been part of a majority. */
  hasJoined(): boolean {
    return this.leader() !== undefined || Number.isFinite(this.#lastLedMs);
  }

  /** A member needs some time to notice that its leader is gone. */
  believesInLeader(): boolean {
    return this.leader() !== undefined || nowMs() < this.#lastLedMs + electionTimeoutMs;
  }

  clientUrlsOf(id: number): string[] {
    const member = this.#cluster.members.get(id);
    return member === undefined ? [] : [member.settings.clientUrl];
  }

  /** Returns the leader if this member reaches it. All members that do are then up to date. */
  leader(): Member | undefined {
    const cluster = this.#cluster;
    if (cluster.leader === undefined || !cluster.leader.#couldLead()) cluster.leader = this.#elect();
    const { leader } = cluster;
    if (leader === undefined) return undefined;
    leader.#replicate();
    return this.#reaches(leader) ? leader : undefined;
  }

  /** Resolves when this member has every write that was committed before the call. */
  async catchUp(call: ServerCall): Promise<void> {
    const [endMs, known] = [nowMs() + requestTimeoutMs, this.#cluster.leader];
    const leader = await this.#untilLed(call, endMs);
    if (known !== undefined && leader !== known) throw new GrpcError('UNAVAILABLE', 'etcdserver: leader changed');
    if (this.settings.peers.length > 1) await sleep(this.#roundMs(leader, 0));
  }

  /** Commits a write. Once the leader has it, neither a timeout nor a cancellation stops it. */
  async propose(call: ServerCall, apply: (database: Database) => Outcome): Promise<Outcome> {
    const endMs = nowMs() + requestTimeoutMs;
    const leader = this.believesInLeader() ? this.leader() : await this.#untilLed(call, endMs);
    if (leader === undefined) return timeOutAt(endMs);
    await sleep(this.#roundMs(leader, call.message.length));
    // If the leader fails meanwhile, its successor may or may not have the write.
    if (this.leader() !== leader && random() < 0.5) return timeOutAt(endMs);
    const committer = this.leader() ?? (await this.#untilLed(call, endMs));
    const outcome = apply(committer.database);
    if (outcome.database !== committer.database) {
      committer.file.write(append(committer.file.state, call, outcome.database));
      committer.#replicate();
    }
    // This write may itself have made members fail.
    return nowMs() > endMs || this.leader() !== committer ? timeOutAt(endMs) : outcome;
  }

  async #untilLed(call: ServerCall, endMs: number): Promise<Member> {
    for (;;) {
      const leader = this.leader();
      if (leader !== undefined) return leader;
      await sleep(heartbeatMs);
      if (call.isCancelled || nowMs() >= endMs) return timeOutAt(endMs);
    }
  }

  #elect(): Member | undefined {
    const cluster = this.#cluster;
    const candidates = [...cluster.members.values()].filter((member) => member.#couldLead());
    if (candidates.length > 0 && this.settings.peers.length > 1) {
      cluster.electionMs ??= nowMs() + electionTimeoutMs * (1 + Math.min(random(), random()));
      if (nowMs() < cluster.electionMs) return undefined;
    }
    cluster.electionMs = undefined;
    return candidates[Math.floor(random() * candidates.length)];
  }

  #couldLead(): boolean {
    const voters = this.#reached().filter(({ file }) => file.state.entry <= this.file.state.entry);
    return 2 * voters.length > this.settings.peers.length;
  }

  #replicate(): void {
    for (const member of this.#reached()) {
      member.#lastLedMs = nowMs();
      member.file.write(this.file.state);
    }
  }

  /** The time until a majority has confirmed a read, which has no bytes, or has synced a write. */
  #roundMs(leader: Member, bytes: number): number {
    const answerMs = (member: Member) => {
      const [from, to] = [leader.#process.machine, member.#process.machine];
      const syncMs = bytes === 0 ? 0 : member.file.syncMs();
      return member === leader ? syncMs : syncMs + travelMs(from, to, bytes) + travelMs(to, from, 0);
    };
    const times = leader.#reached().map(answerMs);
    const majorityMs = times.sort((left, right) => left - right)[this.settings.peers.length >> 1] ?? 0;
    return Math.max(majorityMs, answerMs(this));
  }

  #reached(): Member[] {
    return [...this.#cluster.members.values()].filter((member) => this.#reaches(member));
  }

  /** Two members can talk if either one can connect to the other. */
  #reaches(other: Member): boolean {
    const [here, there] = [this.#process.machine, other.#process.machine];
    return this.#works() && other.#works() && (here === there || connects(here, there) || connects(there, here));
  }

  #works(): boolean {
    return !this.#process.isDead && !this.#process.isPaused && this.file.isWritable;
  }
}

async function timeOutAt(endMs: number): Promise<never> {
  await sleep(Math.max(0, endMs - nowMs()));
  throw new GrpcError('UNAVAILABLE', 'etcdserver: request timed out');
}
