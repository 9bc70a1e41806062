/**
 * Supervises the member of etcd that site.json names, and starts it again when it ends. A folder without data is never
 * started under its old id: that member would have forgotten its votes, or would found a second cluster.
 */
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { settlesWithin, systemClock } from '../../base/clock.ts';
import { throwIfBug, toCopysetError } from '../../base/errors.ts';
import { hourMs, MiB } from '../../base/units.ts';
import { isUnwritable, type SystemDiskStatus } from '../../contracts/admin/system-disk.ts';
import { type SystemDiskGauge, systemDiskGauge } from '../startup/directory/system-disk.ts';
import type { OwnMember, SiteFile } from '../startup/site/site-file.ts';
import {
  type EtcdExit,
  type EtcdHost,
  hasMemberData,
  newMemberFolder,
  runEtcd,
  writeCredentials,
} from './etcd-process.ts';
import { withListedPeers } from './moving/moved-node.ts';
import { needsRelay, openRelay } from './moving/relay.ts';

/**
 * - `none`: the node has no member.
 * - `running`: etcd runs, or is about to be started again. It need not have a quorum.
 * - `empty`: the member's folder has lost its data.
 * - `failing`: etcd has ended by itself several times in a row, most recently just now. It is still tried again.
 */
export type MemberState = 'none' | 'stopped' | 'running' | 'empty' | 'failing';

type MemberHost = EtcdHost & {
  readonly file: SiteFile;
  update(change: (file: SiteFile) => SiteFile): Promise<void>;
};

const failuresInARow = 3;
/** A member that has run for this long has started successfully. */
const stableMs = 30_000;
/** etcd allocates two files of 64 MB for its log, and ends at once if it cannot. */
const neededBytes = 128 * MiB;
const allocatedAfterMs = 5_000;
/** A damaged page ends etcd only when it is read, so failures count as a series unless etcd has run for this long. */
const forgivenAfterMs = hourMs;
const firstPauseMs = 250;
const maxPauseMs = 5_000;

const oldCopy =
  'it is an old copy whose vote could undo acknowledged writes, so it waits for the other members to replace it';
const lostLog =
  'it lacks changes that it had acknowledged, so its folder is probably an old copy. A majority of the other members ' +
  'replaces it';

export class LocalMember {
  /** Why etcd last ended or could not be started. It is undefined once etcd has run for a while. */
  failure: string | undefined;
  /** Why the latest new member has failed. It outlasts that member, until another one has run for a while. */
  joinFailure: string | undefined;
  /** Whether etcd last ended because a leader on another node knows this member with a longer log. */
  hasLostLog = false;
  /** The monotonic time at which the running etcd was started. */
  startedAtMs: number | undefined;
  readonly #node: MemberHost;
  readonly #lock = new Semaphore("changes of this node's member", 1, 64);
  #supervision: { readonly stopping: AbortController; readonly done: Promise<void> } | undefined;
  #failures = 0;
  readonly #gauge: SystemDiskGauge;
  /** Whether etcd has ended because of its disk. That is no failure of the member, and a new one would not help. */
  #waitsForSpace = false;
  #isEmpty = false;
  #isJoining = false;
  #hasRelay = false;
  #relaysForOthers = false;
  #isClosed = false;

  constructor(node: MemberHost) {
    this.#node = node;
    this.#gauge = systemDiskGauge(node.directory);
  }

  /** A disk that has too little space for etcd counts as full. */
  readonly systemDisk: SystemDiskGauge = async (options) => {
    const disk = await this.#gauge(options);
    return disk !== undefined && this.#waitsForSpace && !isUnwritable(disk) ? { ...disk, state: 'full' } : disk;
  };

  /** Returns the system disk if no member could start on it. */
  async fullDisk(options?: CallOptions): Promise<SystemDiskStatus | undefined> {
    const disk = await this.systemDisk(options);
    return isTooFull(disk) ? disk : undefined;
  }

  get state(): MemberState {
    if (this.#node.file.member === undefined) return 'none';
    if (this.#supervision === undefined) return 'stopped';
    if (this.#isEmpty) return 'empty';
    return this.#failures >= failuresInARow && this.failure !== undefined ? 'failing' : 'running';
  }

  /** Does nothing if the node has no member, is halted, or runs its member already. It does not wait for etcd. */
  async start(): Promise<void> {
    using _ = await this.#lock.acquire(1);
    this.#start(undefined);
  }

  /** Starts a member that was just added to the cluster, in a new folder. `initialCluster` is `NAME=PEER_URL,...`. */
  async join({ id, initialCluster }: { readonly id: string; readonly initialCluster: string }): Promise<void> {
    using _ = await this.#lock.acquire(1);
    assert(this.#node.file.member === undefined, 'a node sets its member aside before it gets another one');
    await this.#stop();
    try {
      await this.#node.update((file) => ({ ...file, member: { id, folder: newMemberFolder() } }));
    } catch (error) {
      this.joinFailure = toCopysetError(error).message;
      throw error;
    }
    this.#start(initialCluster);
  }

  async stop(): Promise<void> {
    using _ = await this.#lock.acquire(1);
    await this.#stop();
  }

  /** Stops the member with this id for good. Its folder remains a source for a recovery. */
  async stopAsOldCopy(id: string): Promise<void> {
    using _ = await this.#lock.acquire(1);
    if (this.#node.file.member?.id !== id) return;
    await this.#stop();
    this.#report(oldCopy);
    await this.#node.update((file) => ({ ...file, member: file.member && { ...file.member, isOldCopy: true } }));
  }

  /** Records `listedPeers`. Without any, the move is over, and the member restarts to get rid of its relay. */
  async answerAs(listedPeers: readonly string[] | undefined): Promise<void> {
    using _ = await this.#lock.acquire(1);
    await this.#node.update((file) => withListedPeers(file, listedPeers));
    await writeCredentials(this.#node);
    if (listedPeers === undefined) await this.#restartForRelay();
  }

  /** Gives the member a relay although its own move is over, or ends that. */
  async relayForOthers({ isWanted }: { readonly isWanted: boolean }): Promise<void> {
    if (isWanted === this.#relaysForOthers) return;
    using _ = await this.#lock.acquire(1);
    this.#relaysForOthers = isWanted;
    await this.#restartForRelay();
  }

  get #needsRelay(): boolean {
    return this.#relaysForOthers || needsRelay(this.#node.file);
  }

  async #restartForRelay(): Promise<void> {
    if (this.#hasRelay === this.#needsRelay || this.#supervision === undefined) return;
    await this.#stop();
    this.#start(undefined);
  }

  /** Stops the member and removes it from site.json. Returns the absolute path of its folder, which is kept. */
  async setAside(): Promise<string | undefined> {
    using _ = await this.#lock.acquire(1);
    await this.#stop();
    const { member } = this.#node.file;
    await this.#node.update((file) => ({ ...file, member: undefined }));
    if (member?.mayRunAt !== undefined || member?.isOldCopy === true) this.failure = undefined;
    return member && join(this.#node.directory, member.folder);
  }

  /** Stops the member, and ignores later requests to start one. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.stop();
  }

  #start(initialCluster: string | undefined): void {
    const { member, halted } = this.#node.file;
    if (member === undefined || halted !== undefined || this.#supervision !== undefined || this.#isClosed) return;
    if (member.isOldCopy === true) {
      this.#report(oldCopy);
      return;
    }
    if (member.mayRunAt !== undefined) {
      this.#report(
        `it may still run at ${member.mayRunAt}, so it waits for the other members to replace it. If they have no ` +
          `majority, and the old machine is gone for good, give \`copyset node reconnect\` a list with ` +
          `${this.#node.file.self.address}, and restart this node`,
      );
      return;
    }
    this.#failures = 0;
    this.failure = undefined;
    this.hasLostLog = false;
    this.#isEmpty = false;
    this.#isJoining = initialCluster !== undefined;
    const stopping = new AbortController();
    this.#supervision = { stopping, done: this.#supervise(member, initialCluster, stopping.signal) };
  }

  async #stop(): Promise<void> {
    this.#supervision?.stopping.abort();
    await this.#supervision?.done;
    this.#supervision = undefined;
    this.#waitsForSpace = false;
  }

  async #supervise(member: OwnMember, initialCluster: string | undefined, signal: AbortSignal): Promise<void> {
    const { directory, self } = this.#node;
    let isNew = initialCluster !== undefined;
    // etcd ignores both flags if it finds data. If it does not, `existing` keeps it from founding a cluster.
    const cluster = initialCluster ?? `${self.name}=https://${self.peer}`;
    const flags = ['--initial-cluster-state=existing', `--initial-cluster=${cluster}`];
    while (!signal.aborted) {
      try {
        const hasData = await hasMemberData(directory, member.folder);
        isNew &&= !hasData;
        this.#isEmpty = !hasData && !isNew;
        this.#waitsForSpace &&= !this.#isEmpty;
        if (this.#isEmpty) this.#report(`${join(directory, member.folder)} has lost its data`);
        else {
          const { wasKilled, lastWords } = await this.#run(member, flags, signal);
          if (signal.aborted) return;
          // Only a member that was refused before it had data may try again without data.
          isNew &&= /error validating peerURLs|cannot fetch cluster info/.test(lastWords);
          this.#waitsForSpace = /no space left|disk quota exceeded/.test(lastWords) || isTooFull(await this.#gauge());
          if (this.#waitsForSpace) this.#failures = 0;
          else if (!wasKilled) this.#failures += 1;
          this.hasLostLog = /tocommit\(\d+\) is out of range/.test(lastWords);
          this.#report(this.hasLostLog ? lostLog : lastWords, { isUsual: isNew && this.#failures < failuresInARow });
        }
      } catch (error) {
        this.#waitsForSpace = toCopysetError(error).code === 'disk.full';
        this.#report(toCopysetError(error).message);
      }
      const pauseMs = this.#waitsForSpace ? maxPauseMs : Math.min(firstPauseMs * 2 ** this.#failures, maxPauseMs);
      await systemClock.sleep(pauseMs, { signal }).catch(throwIfBug);
    }
  }

  async #run({ folder }: OwnMember, flags: readonly string[], signal: AbortSignal): Promise<EtcdExit> {
    const { program, directory, self, bindHost, tls, log, quotaBytes } = this.#node;
    using stack = new DisposableStack();
    this.#hasRelay = this.#needsRelay;
    const relay = this.#hasRelay ? await openRelay(stack, this.#node) : undefined;
    const etcd = await runEtcd({ program, directory, self, bindHost, tls, log, quotaBytes, folder, flags, relay });
    const stop = () => void etcd.stop();
    signal.addEventListener('abort', stop);
    if (signal.aborted) stop();
    this.startedAtMs = systemClock.monotonicMs();
    if (!(await settlesWithin(etcd.exited, allocatedAfterMs, { clock: systemClock }))) this.#waitsForSpace = false;
    if (!(await settlesWithin(etcd.exited, stableMs - allocatedAfterMs, { clock: systemClock }))) {
      if (this.#isJoining) this.#failures = 0;
      this.failure = undefined;
      this.#isJoining = false;
      this.joinFailure = undefined;
    }
    const exit = await etcd.exited;
    signal.removeEventListener('abort', stop);
    const ranMs = systemClock.monotonicMs() - this.startedAtMs;
    if (ranMs >= (exit.wasKilled ? stableMs : forgivenAfterMs)) this.#failures = 0;
    this.startedAtMs = undefined;
    return exit;
  }

  #report(reason: string, { isUsual = false } = {}): void {
    // The empty folder of a new member is only the result of its failure.
    if (this.#isJoining && !this.#isEmpty && !isUsual) this.joinFailure = reason;
    if (reason !== this.failure) this.#node.log.warn("This node's member of etcd is not running.", { reason });
    this.failure = reason;
  }
}

function isTooFull(disk: SystemDiskStatus | undefined): boolean {
  return isUnwritable(disk) || (disk?.state === 'low' && disk.freeBytes < neededBytes);
}
