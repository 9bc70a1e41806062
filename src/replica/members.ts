/**
 * The volumes as this process sees them: the entry in the catalog, the open volume if there is one, and its observed
 * health. A volume that is not open stays a member.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { type Clock, deadline } from '../base/clock.ts';
import type { VolumeId } from '../base/ids.ts';
import { memoize } from '../base/memoize.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import type { Volume } from '../volume/volume.ts';
import { LatencyTracker } from './core/latency.ts';

export type Member = {
  entry: VolumeEntry;
  volume: Volume | undefined;
  readonly latency: LatencyTracker;
  inFlight: number;
  /**
   * Number of waiting writes. An unreliable volume gets one write at a time if the others are enough, so that a hung
   * volume holds little memory.
   */
  pendingWrites: number;
  /** Its last call failed, hung or was too slow. The next success clears this. */
  isUnreliable: boolean;
  /** At the last check it was missing (`gone`) or did not answer (`silent`). Background jobs skip it. */
  isOffline: boolean;
  /** It had no space for a full block at the last check. */
  isFull: boolean;
};

export class Members {
  readonly #members = new Map<VolumeId, Member>();

  set(entry: VolumeEntry, volume: Volume | undefined): Member {
    const known = this.#members.get(entry.id);
    if (known !== undefined) {
      known.entry = entry;
      known.volume = volume ?? known.volume;
      return known;
    }
    const member: Member = {
      entry,
      volume,
      latency: new LatencyTracker(),
      inFlight: 0,
      pendingWrites: 0,
      isUnreliable: false,
      isOffline: false,
      isFull: false,
    };
    this.#members.set(entry.id, member);
    return member;
  }

  delete(id: VolumeId): void {
    this.#members.delete(id);
  }

  get(id: VolumeId): Member | undefined {
    return this.#members.get(id);
  }

  /** The open volume, if there is one. */
  volume(id: VolumeId): Volume | undefined {
    return this.#members.get(id)?.volume;
  }

  all(): Member[] {
    return [...this.#members.values()];
  }

  /** The other volumes. */
  others(ids: readonly VolumeId[]): VolumeId[] {
    return [...this.#members.keys()].filter((id) => !ids.includes(id));
  }

  /** Open volumes that are expected to answer. */
  answering(): Volume[] {
    return this.all().flatMap(({ volume, isOffline }) => (volume === undefined || isOffline ? [] : volume));
  }

  isOffline(id: VolumeId): boolean {
    return this.#members.get(id)?.isOffline ?? false;
  }

  /** Volumes whose copies count. Copies on lost or retired volumes do not, even if they are readable. */
  holding(): Member[] {
    return this.all().filter(({ entry }) => entry.state === 'active' || entry.state === 'draining');
  }

  /** `site/zone/rack/node/disk`. Copies in the same domain count as one for the write quorum. */
  domainOf(id: VolumeId): string {
    const member = this.#members.get(id);
    return member === undefined ? id : domainText(member.entry.domain);
  }
}

const domainText = memoize((domain: readonly string[]) => domain.join('/'));

/** Much longer than a loaded disk needs. */
export const volumeTimeoutMs = 30_000;

/**
 * Runs one call to a volume, which can hang in the kernel without limit. Rejects with `timeout` if it does not answer;
 * the call may still take effect.
 */
export async function withVolumeTimeout<T>(
  clock: Clock,
  options: CallOptions,
  call: (options: CallOptions) => Promise<T>,
): Promise<T> {
  using limit = deadline(clock, volumeTimeoutMs, 'a call of a volume', options);
  return await call(limit);
}
