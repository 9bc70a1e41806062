/**
 * Combines all journals of a store into one replicated log. A record is committed when a write quorum of every current
 * set has synced it; slower journals are not waited for.
 */

import { assert } from '../../../base/assert.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { Revision } from '../kv.ts';
import type { JournalSet, Point, Term } from './core/history.ts';
import { membersOf, writeQuorum } from './core/recovery.ts';
import type { JournalPlace } from './files.ts';
import { type Content, encodeRecord } from './log-format.ts';
import { type Damage, Member, type MemberHost, type MemberState } from './member.ts';
import type { JournalContext, JournalLimits } from './options.ts';

/** The end of the log, and the term and the sets with which the next record is written. */
export type LogPosition = {
  readonly term: Term;
  readonly head: Point;
  readonly committed: number;
  /** The current sets of journals. There are two during a change of the set (joint consensus). */
  readonly sets: readonly JournalSet[];
};

export type GroupOptions = {
  readonly clock: Clock;
  readonly storeId: StoreId;
  readonly limits: JournalLimits;
  readonly onFailure?: JournalContext['onFailure'];
  /** Aborts all waiting. */
  readonly stopping: AbortSignal;
};

export class JournalGroup {
  readonly members = new Map<VolumeId, Member>();
  readonly #options: GroupOptions;
  #position: LogPosition | undefined;
  #inDoubt = false;
  readonly #leaving = new Set<Promise<void>>();
  #changed = Promise.withResolvers<void>();

  constructor(options: GroupOptions) {
    this.#options = options;
  }

  /** The position of the log, or undefined before the first recovery. */
  get position(): LogPosition | undefined {
    return this.#position;
  }

  /** The newest committed set. */
  get set(): JournalSet {
    const set = this.#position?.sets[0];
    assert(set !== undefined, 'the set of journals is known');
    return set;
  }

  /** True if the outcome of the last record is unknown. A recovery must then decide it. */
  get inDoubt(): boolean {
    return this.#inDoubt;
  }

  /** Continues the log at `position`, after a recovery. */
  continueFrom(position: LogPosition): void {
    this.#position = position;
    this.#inDoubt = false;
  }

  /** Changes the sets that must store the next records. */
  changeSets(sets: readonly JournalSet[]): void {
    assert(this.#position !== undefined, 'a recovery came before the first change');
    this.#position = { ...this.#position, sets };
  }

  /** Returns the member for this journal directory, and creates the member if necessary. */
  member(place: JournalPlace): Member {
    const { clock, limits, storeId } = this.#options;
    const host: MemberHost = {
      clock,
      limits,
      storeId,
      currentSet: () => this.set,
      changed: () => this.#notify(),
      failed: (error) => this.#options.onFailure?.(place, error),
    };
    const member = this.members.get(place.id) ?? new Member(place, host);
    this.members.set(place.id, member);
    return member;
  }

  /**
   * Writes one record to all members and resolves when it is committed. If it rejects, the record may still be in some
   * journals, so nothing can be appended before a recovery.
   */
  async append(content: Content): Promise<Point> {
    const position = this.#position;
    assert(position !== undefined && !this.#inDoubt, 'a recovery came before the record');
    const { head, term, committed } = position;
    const record = encodeRecord({ storeId: this.#options.storeId, previous: head, term, committed, content });
    this.#inDoubt = true;
    for (const member of this.members.values()) member.append(record);
    await this.reached(record.point.sequence);
    this.#position = { ...position, head: record.point, committed: record.point.sequence };
    this.#inDoubt = false;
    return record.point;
  }

  /**
   * Resolves when a write quorum of each current set has synced up to `sequence`. Rejects if that is impossible or
   * takes too long.
   */
  async reached(sequence: number, timeoutMs = this.#options.limits.syncTimeoutMs): Promise<void> {
    using limit = deadline(this.#options.clock, timeoutMs, 'syncing the journals', { signal: this.#options.stopping });
    for (let progress = this.#progressTo(sequence); progress !== 'reached'; progress = this.#progressTo(sequence)) {
      if (progress === 'impossible') throw this.#quorumLost();
      await raceAbort(this.#changed.promise, limit.signal);
    }
  }

  /** Resolves when no journal is opening anymore, or after `timeoutMs`. */
  async untilOpened(timeoutMs: number): Promise<void> {
    using limit = deadline(this.#options.clock, timeoutMs, 'opening the journals');
    while (!limit.signal.aborted && this.members.values().some(({ state }) => state === 'opening'))
      await raceAbort(this.#changed.promise, limit.signal).catch(() => undefined);
  }

  /** Whether a write quorum of each current set has synced up to `sequence`, or still can. */
  #progressTo(sequence: number): 'reached' | 'possible' | 'impossible' {
    let isReached = true;
    for (const { members } of this.#position?.sets ?? []) {
      let [synced, pending] = [0, 0];
      for (const id of members) {
        const member = this.members.get(id);
        if ((member?.synced?.sequence ?? -1) >= sequence) synced++;
        else if (member?.isActive) pending++;
      }
      const quorum = writeQuorum(members.length);
      if (synced + pending < quorum) return 'impossible';
      isReached &&= synced >= quorum;
    }
    return isReached ? 'reached' : 'possible';
  }

  /** Whether `has` is true for a write quorum of each current set. */
  #haveQuorum(has: (member: Member) => boolean): boolean {
    for (const { members } of this.#position?.sets ?? []) {
      let count = 0;
      for (const id of members) {
        const member = this.members.get(id);
        if (member !== undefined && has(member)) count++;
      }
      if (count < writeQuorum(members.length)) return false;
    }
    return true;
  }

  /** Whether too few journals have reserved disk space left for when their disks are full. */
  get isFull(): boolean {
    if (this.#options.limits.reserveBytes === 0) return false;
    return !this.#haveQuorum(({ hasReserve }) => hasReserve);
  }

  /**
   * The highest sequence that the snapshots of all healthy members cover. It is undefined if too few members are
   * healthy to delete any files safely.
   */
  get coveredByAll(): number | undefined {
    const healthy = membersOf(this.#position?.sets ?? []).flatMap((id) => {
      const member = this.members.get(id);
      return member?.state === 'ok' ? [member.opened?.base ?? 0] : [];
    });
    return this.#haveQuorum(({ state }) => state === 'ok') ? Math.min(...healthy) : undefined;
  }

  /** Removes all members except those in `ids`. The removed members close in the background. */
  keepOnly(ids: readonly VolumeId[], options: { readonly erase?: boolean } = {}): void {
    for (const member of this.members.values()) {
      if (ids.includes(member.id)) continue;
      this.members.delete(member.id);
      const leaving = member.close(options).finally(() => this.#leaving.delete(leaving));
      this.#leaving.add(leaving);
    }
  }

  /** Closes all journals. A journal with a hung disk is not waited for; it closes when the disk responds. */
  async close(): Promise<void> {
    this.keepOnly([]);
    using limit = deadline(this.#options.clock, this.#options.limits.syncTimeoutMs, 'closing the journals');
    try {
      await raceAbort(Promise.allSettled(this.#leaving), limit.signal);
    } catch (error) {
      if (!isCopysetError(error, 'timeout')) throw error;
    }
  }

  #quorumLost(): CopysetError {
    const errors = [...this.members.values()].flatMap(({ error }) => error ?? []);
    const isFull = errors.some((error) => isCopysetError(error, 'disk.full'));
    const cause = errors[0];
    const what = 'too few journals can be written';
    if (!isFull) return new CopysetError('read_only', what, { cause });
    const advice = 'Even deletes need some space: first remove other files from the disks of the volumes.';
    const details = becauseOf('catalog.disk');
    return new CopysetError('disk.full', `${what}, because their disks are full. ${advice}`, { cause, details });
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers<void>();
  }
}

export type JournalPlaceStatus = {
  readonly id: VolumeId;
  readonly path: string;
  readonly domain: string;
  /** The state of the journal. `opening` means that it is being filled or extended. */
  readonly state: MemberState;
  /** The reason why the state is not `ok`. */
  readonly reason: string | undefined;
  /** Damage that a scrub found and that is not repaired yet. */
  readonly damage: Damage | undefined;
  /** The newest durable revision; undefined while the journal is inactive. */
  readonly syncedRevision: Revision | undefined;
  /** The newest revision when this process first read the journal; undefined if unreadable. */
  readonly foundRevision: Revision | undefined;
  /** Whether the last recovery skipped old log files. */
  readonly wasReadInPart: boolean;
  /** Size of its log and snapshots. */
  readonly bytes: number;
};

export type JournalStatus = {
  readonly setNumber: number;
  readonly members: readonly VolumeId[];
  readonly term: number;
  /** Revision of the newest commit. */
  readonly revision: Revision;
  /** Why the store is read-only; undefined if it is not. */
  readonly readOnly: string | undefined;
  /** True if the disks of the journals or of the inner store are full, so that only deletes are accepted. */
  readonly isFull: boolean;
  readonly places: readonly JournalPlaceStatus[];
};

export function statusOf(
  group: JournalGroup,
  { failure, isFull }: { readonly failure: CopysetError | undefined; readonly isFull: boolean },
): JournalStatus {
  const { set, position } = group;
  return {
    setNumber: set.number,
    members: set.members,
    term: position?.term.number ?? 0,
    revision: position?.head.revision ?? 0,
    readOnly: failure?.message,
    isFull,
    places: [...group.members.values()].map((member) => ({
      id: member.id,
      path: member.place.disk.root,
      domain: member.place.domain,
      state: member.state,
      reason: member.error?.message,
      damage: member.damage,
      syncedRevision: member.isActive ? member.synced?.revision : undefined,
      foundRevision: member.foundRevision,
      wasReadInPart: member.wasReadInPart,
      bytes: member.bytes,
    })),
  };
}

export type JournalService = {
  readonly context: JournalContext;
  readonly group: JournalGroup;
  /** Runs `work` between two batches. Rejects immediately while the store is read-only. */
  exclusively<T>(work: () => Promise<T>): Promise<T>;
  /** Adds directories to the list that a recovery reads. `keepPlaces` replaces the whole list. */
  addPlaces(places: readonly JournalPlace[]): void;
  keepPlaces(places: readonly JournalPlace[]): void;
};
