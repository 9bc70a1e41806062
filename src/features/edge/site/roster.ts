/**
 * Keeps the list of a fleet's members. Blocks are assigned by that list, so it must not change merely because the site
 * was down or a clock has jumped. Members call any node, and the nodes share only the catalog. While a node gets calls,
 * it repeats this round:
 *
 * 1. It reads the records of all members.
 * 2. It stores the reports that it has received, if they have news or the record is ten seconds old.
 * 3. It marks a member as silent if its record has not changed for 30 seconds, and drops it after ten minutes.
 *
 * The times of step 3 pass only while the node hears from the edge and can commit. Every commit expects the record as
 * it was read, so a report that another node has just stored wins.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { equalBytes, hex, utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { asRead, commitEach, type Stored, scanRecords, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit, Kv } from '../../../store/kv/kv.ts';
import { type MemberRecord, maxMembers, memberCodec, memberKey, membersOf } from './member-records.ts';
import { hasNews, type MemberReport, nextRecord } from './member-report.ts';
import { type MemberList, reportEveryMs, silentMs } from './messages.ts';

const dropAfterMs = 10 * 60_000;
/** A longer time between two rounds was an outage, and counts as only this long. */
const maxStepMs = 5_000;
/** A round reads every record, so the largest fleet has one round in a second. */
const pauseMsPerMember = 2;
/** An edge is not trusted, so it cannot have a record written more often than this. */
const minWritePauseMs = 500;

type Dependencies = { readonly kv: Kv; readonly clock: Pick<Clock, 'monotonicMs' | 'wallMs'> };

/** A record, and when this node first saw its report: by the monotonic clock, and by `#listenedMs`. */
type Watched = Stored<MemberRecord> & { readonly seenAtMs: number; readonly listenedMs: number };

type Update = Commit & { readonly name: string; readonly next?: Stored<MemberRecord> };

/** Returns the list that the members get. Nodes that admit members at the same moment may have stored too many. */
export function listOf(records: readonly MemberRecord[]): MemberList {
  const members = records
    .map(({ info: { name, address }, isSilent }) => ({ name, address, isSilent }))
    .sort((left, right) => (left.name < right.name ? -1 : 1))
    .slice(0, maxMembers);
  return { digest: hex(sha256(utf8(JSON.stringify(members))).subarray(0, 16)), members };
}

/** One node's knowledge of the members of one edge. */
export class Roster {
  /** The list is undefined until it has been read, so that no member replaces its own with an empty one. */
  list: MemberList | undefined;
  readonly #deps: Dependencies;
  readonly #edgeId: string;
  readonly #received = new BoundedMap<string, MemberReport>(2 * maxMembers);
  readonly #nextRound = shareNextCall((options) => this.#round(options));
  #members = new Map<string, Watched>();
  /** How long this node has been hearing from the edge, without the outages. */
  #listenedMs = 0;
  #roundAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Dependencies, edgeId: string) {
    this.#deps = deps;
    this.#edgeId = edgeId;
  }

  /**
   * Notes a call of the edge, with the report of the member if the caller is one. A full or failing catalog must not
   * keep members from reading, so it leaves the list as it is.
   */
  async hear(report: MemberReport | undefined, options: CallOptions): Promise<void> {
    const { size } = this.#members;
    if (report !== undefined) this.#received.set(`${report.info.name} ${report.info.address}`, report);
    const isJoining = report !== undefined && !this.#members.has(report.info.name) && size < maxMembers;
    const pauseMs = report === undefined ? maxStepMs : size * pauseMsPerMember;
    if (isJoining || this.#deps.clock.monotonicMs() - this.#roundAtMs >= pauseMs)
      await this.#nextRound(options).catch(throwIfBug);
  }

  async #round(options: CallOptions): Promise<void> {
    const { kv, clock } = this.#deps;
    const stepMs = Math.min(maxStepMs, clock.monotonicMs() - this.#roundAtMs);
    this.#roundAtMs = clock.monotonicMs();
    const stored = await Array.fromAsync(scanRecords(kv, memberCodec, membersOf(this.#edgeId), options));
    this.#members = new Map(stored.map((each) => [each.record.info.name, this.#watch(each)]));
    try {
      const reports = this.#planReports();
      const others = this.#members.values().filter(({ record }) => !reports.has(record.info.name));
      const updates = [...reports.values(), ...others.flatMap((member) => this.#planSilence(member))];
      const committed = await commitEach(kv, updates, options);
      this.#listenedMs += stepMs;
      for (const { name, next } of committed) {
        if (next === undefined) this.#members.delete(name);
        else this.#members.set(name, this.#watch(next));
      }
    } finally {
      this.list = listOf(Array.from(this.#members.values(), ({ record }) => record));
    }
  }

  #watch(stored: Stored<MemberRecord>): Watched {
    const known = this.#members.get(stored.record.info.name);
    const isSameReport =
      known !== undefined &&
      (equalBytes(known.value, stored.value) ||
        (stored.record.isSilent && stored.record.report.atMs === known.record.report.atMs));
    if (isSameReport) return { ...known, ...stored };
    return { ...stored, seenAtMs: this.#deps.clock.monotonicMs(), listenedMs: this.#listenedMs };
  }

  /** The reports that are not due are dropped, because every call brings a newer one. */
  #planReports(): Map<string, Update> {
    const updates = new Map<string, Update>();
    let freeSlots = maxMembers - this.#members.size;
    for (const report of this.#received.values()) {
      const { name } = report.info;
      const known = this.#members.get(name);
      const record = nextRecord(known?.record, report);
      if (record === undefined || updates.has(name)) continue;
      if (known === undefined ? freeSlots <= 0 : !this.#isDue(known, record)) continue;
      if (known === undefined) freeSlots -= 1;
      updates.set(name, this.#planWrite(known, record));
    }
    this.#received.clear();
    return updates;
  }

  /** A node that has just started knows the age of a record only from its date. */
  #isDue({ record, seenAtMs }: Watched, next: MemberRecord): boolean {
    const ageMs = Math.max(this.#deps.clock.monotonicMs() - seenAtMs, next.report.atMs - record.report.atMs);
    return ageMs >= reportEveryMs || (ageMs >= minWritePauseMs && hasNews(record, next));
  }

  #planSilence(member: Watched): Update[] {
    const { key, record } = member;
    const quietMs = this.#listenedMs - member.listenedMs;
    if (quietMs >= dropAfterMs) return [{ name: record.info.name, expect: [unchanged(member)], delete: [key] }];
    return quietMs >= silentMs && !record.isSilent ? [this.#planWrite(member, { ...record, isSilent: true })] : [];
  }

  #planWrite(known: Watched | undefined, record: MemberRecord): Update {
    const { name } = record.info;
    const put = { key: memberKey(this.#edgeId, name), value: memberCodec.encode(record) };
    return { name, next: { ...put, record }, expect: [asRead(put.key, known)], put: [put] };
  }
}
