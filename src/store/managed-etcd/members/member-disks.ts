/** What a node knows about the disk of its own member, and about those of slow members. slow-disk.ts fills it in. */
import { join } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import type { SlowDisk } from '../../../contracts/admin/managed-members.ts';
import type { LocalMember } from '../local-member.ts';
import { isSilent, type SyncCounters, SyncMeter, type SyncTimes, slowSyncMs } from './core/sync-times.ts';

/** `client` is the client address of the member. */
export type SlowMember = { readonly client: string; readonly disk: SlowDisk };

type Host = { readonly member: LocalMember; readonly self: { readonly name: string }; readonly directory: string };

/** A node repeats its announcement several times within this period. */
const announcedForMs = 10_000;

export class MemberDisks {
  readonly #node: Host;
  /** etcd's counters begin anew with each run, which its start time identifies. */
  #measured: { readonly startedAtMs: number; readonly meter: SyncMeter } | undefined;
  #announced: readonly (SlowMember & { readonly untilMs: number })[] = [];

  constructor(node: Host) {
    this.#node = node;
  }

  /** The meter is undefined unless the member runs and has answered since its start. */
  get meter(): SyncMeter | undefined {
    return this.#measured?.startedAtMs === this.#node.member.startedAtMs ? this.#measured?.meter : undefined;
  }

  get times(): SyncTimes | undefined {
    return this.meter?.times(systemClock.monotonicMs());
  }

  /** The slow disks that may explain why the catalog does not answer. If all are equally slow, that is its own. */
  get suspects(): SlowDisk[] {
    const { slow, times } = this;
    const ownMs = times === undefined || isSilent(times) ? undefined : slowSyncMs(times);
    return slow.length === 0 && ownMs !== undefined ? [this.describeOwn(ownMs)] : slow.map(({ disk }) => disk);
  }

  get slow(): readonly SlowMember[] {
    return this.#current();
  }

  describeOwn(syncMs: number): SlowDisk {
    return { node: this.#node.self.name, path: join(this.#node.directory, 'etcd'), syncMs };
  }

  measure(startedAtMs: number, counters: SyncCounters): void {
    const nowMs = systemClock.monotonicMs();
    if (this.#measured?.startedAtMs === startedAtMs) this.#measured.meter.add(counters, nowMs);
    else this.#measured = { startedAtMs, meter: new SyncMeter(counters, nowMs) };
  }

  noteSlow(member: SlowMember): void {
    const others = this.#current().filter(({ client }) => client !== member.client);
    this.#announced = [...others, { ...member, untilMs: systemClock.monotonicMs() + announcedForMs }];
  }

  #current() {
    return this.#announced.filter(({ untilMs }) => systemClock.monotonicMs() < untilMs);
  }
}
