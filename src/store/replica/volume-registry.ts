/**
 * Tracks the volumes that this process knows. For each volume, the registry has the catalog entry, the observed health
 * and, if the volume is open, the `Volume` object. A volume stays registered while it is not open.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { type CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { kindOf, type VolumeEntry } from '../catalog/records/volume-entry.ts';
import { isStillReadable } from '../volume/failures.ts';
import type { Volume } from '../volume/volume.ts';
import { NodeSpeed, VolumeSpeed } from './core/speed.ts';

export type RegisteredVolume = {
  entry: VolumeEntry;
  volume: Volume | undefined;
  /**
   * Whether the volume belongs to another node. Calls to `volume` go there; it is undefined while that node is down.
   */
  isOnOtherNode: boolean;
  /** In a site: the name of the node that has the volume open, or that has its disk. */
  node?: string | undefined;
  readonly speed: VolumeSpeed;
  /**
   * The number of unfinished writes to the volume. An unreliable volume gets only one write at a time as long as the
   * other volumes can reach the quorum, so that a hung volume ties up little memory.
   */
  pendingWrites: number;
  pendingWriteBytes: number;
  /** The last call to the volume failed, hung or was too slow. The next successful call clears this flag. */
  isUnreliable: boolean;
  /** At the last check, the volume was missing (`gone`) or did not answer (`silent`). Background jobs skip it. */
  isOffline: boolean;
  /** The monotonic time before which a retired volume that did not open is not tried again. */
  reopenAtMs?: number;
  /** How often the volume has come back. This tells one outage from the next. */
  returns?: number;
  /** Why the checks fail. A timeout does not replace an earlier, definite answer. */
  checkError?: CopysetError | undefined;
  /**
   * The state that the volume's owner reports, if that is another node. It is `failing` if the owner has missed a ping,
   * and undefined if there is no report.
   */
  reported?: 'ok' | 'failing' | undefined;
  /** True if the owner has recently found that the volume is not nearly full. */
  hasSpace?: boolean | undefined;
  /** See nearly-full.ts. For a volume of another node, this is true if it holds for any volume of that node. */
  isLowOnSpace?: boolean | undefined;
  /** How long the last check took. Only volumes in storage engines have it. */
  checkMs?: number;
  /** The memory that the volume's index took when it last answered `status`. */
  indexBytes?: number | undefined;
  /** At the last check, the volume had no space for a full block. */
  isFull: boolean;
};

export class VolumeRegistry {
  readonly #registry = new Map<VolumeId, RegisteredVolume>();
  /** By the node's failure domain and the kind of storage. */
  readonly #nodeSpeeds = new Map<string, NodeSpeed>();
  /** The failure domain `site/zone/rack/node` of a volume. Undefined unless the store is a site of nodes. */
  readonly nodeOf: ((id: VolumeId) => string) | undefined;

  constructor({ hasNodes = false }: { readonly hasNodes?: boolean } = {}) {
    const nodeOf = (id: VolumeId) => {
      const registered = this.#registry.get(id);
      return registered === undefined ? id : nodeText(registered.entry.domain);
    };
    this.nodeOf = hasNodes ? nodeOf : undefined;
  }

  set(entry: VolumeEntry, volume: Volume | undefined): RegisteredVolume {
    const known = this.#registry.get(entry.id);
    if (known !== undefined) {
      known.entry = entry;
      known.volume = volume ?? known.volume;
      known.isOnOtherNode &&= volume === undefined;
      known.speed.node = this.#nodeSpeedOf(entry);
      return known;
    }
    const registered: RegisteredVolume = {
      entry,
      volume,
      isOnOtherNode: false,
      speed: new VolumeSpeed(entry.id),
      pendingWrites: 0,
      pendingWriteBytes: 0,
      isUnreliable: false,
      isOffline: false,
      isFull: false,
    };
    registered.speed.node = this.#nodeSpeedOf(entry);
    this.#registry.set(entry.id, registered);
    return registered;
  }

  #nodeSpeedOf(entry: VolumeEntry): NodeSpeed | undefined {
    if (this.nodeOf === undefined) return undefined;
    return this.#nodeSpeeds.getOrInsertComputed(`${nodeText(entry.domain)} ${kindOf(entry)}`, () => new NodeSpeed());
  }

  delete(id: VolumeId): void {
    this.#registry.delete(id);
  }

  get(id: VolumeId): RegisteredVolume | undefined {
    return this.#registry.get(id);
  }

  /** The open volume, if there is one. */
  volume(id: VolumeId): Volume | undefined {
    return this.#registry.get(id)?.volume;
  }

  all(): RegisteredVolume[] {
    return [...this.#registry.values()];
  }

  /** Returns the ids of all volumes that are not in `ids`. */
  others(ids: readonly VolumeId[]): VolumeId[] {
    return [...this.#registry.keys()].filter((id) => !ids.includes(id));
  }

  /** The volumes that this process has open and whose copies count as replicas. */
  local(): Volume[] {
    return this.holding().flatMap(({ volume, isOnOtherNode }) => (volume === undefined || isOnOtherNode ? [] : volume));
  }

  /** Open volumes that are expected to answer. */
  answering(): Volume[] {
    return this.all().flatMap(({ volume, isOffline }) => (volume === undefined || isOffline ? [] : volume));
  }

  /** Whether the volume is open and expected to answer. */
  isAvailable(id: VolumeId): boolean {
    return this.volume(id) !== undefined && !this.isOffline(id);
  }

  /** Whether the volume cannot be asked now, although the store has not given it up. */
  isSilent(id: VolumeId): boolean {
    const state = this.#registry.get(id)?.entry.state;
    return !this.isAvailable(id) && state !== 'lost' && state !== 'retired';
  }

  /** Whether the write rule may do without the volume. It is not enough that the check of a disk has timed out. */
  hasFailed(id: VolumeId): boolean {
    const registered = this.#registry.get(id);
    if (registered?.isOffline !== true) return false;
    return registered.checkError?.code !== 'timeout' || registered.volume === undefined || isUrl(registered.entry.path);
  }

  /** Whether the volume is offline for reads, too. */
  isUnreadable(id: VolumeId): boolean {
    return this.isOffline(id) && !isStillReadable(this.#registry.get(id)?.checkError);
  }

  /** Whether the volume takes no writes, but can be read. */
  isReadOnly(id: VolumeId): boolean {
    return this.volume(id) !== undefined && isStillReadable(this.#registry.get(id)?.checkError);
  }

  isOffline(id: VolumeId): boolean {
    return this.#registry.get(id)?.isOffline ?? false;
  }

  /**
   * Returns the volumes whose copies count as replicas. Copies on lost or retired volumes never count, even if
   * readable.
   */
  holding(): RegisteredVolume[] {
    return this.all().filter(({ entry }) => entry.state === 'active' || entry.state === 'draining');
  }

  /**
   * Returns the volumes to open whenever that becomes possible. They include retired ones that did not open at the
   * start, which may have last copies. One that has failed its checks stays closed, or it would hold up repairs again.
   */
  worthOpening(): RegisteredVolume[] {
    const retired = this.all().filter(({ entry, volume }) => entry.state === 'retired' && volume === undefined);
    return [
      ...this.holding(),
      ...retired.filter(({ isOffline, checkError }) => !isOffline && checkError === undefined),
    ];
  }

  /**
   * Returns the volume's failure domain as `site/zone/rack/node/disk`. Copies in the same domain count as one copy for
   * the write quorum.
   */
  domainOf(id: VolumeId): string {
    const registered = this.#registry.get(id);
    return registered === undefined ? id : domainText(registered.entry.domain);
  }
}

export function setOffline(registered: RegisteredVolume, isOffline: boolean): void {
  if (registered.isOffline && !isOffline) registered.returns = (registered.returns ?? 0) + 1;
  registered.isOffline = isOffline;
}

const nodeText = memoize((domain: readonly string[]) => domain.slice(0, -1).join('/'));
const domainText = memoize((domain: readonly string[]) => domain.join('/'));

/** The timeout for a call to a volume. It is much longer than even a heavily loaded disk needs. */
export const volumeTimeoutMs = 30_000;

/**
 * Runs one call to a volume with a timeout, because the call can hang in the kernel forever. Rejects with `timeout` if
 * the volume does not answer; the call may still take effect later.
 */
export async function withVolumeTimeout<T>(
  clock: Clock,
  options: CallOptions,
  call: (options: CallOptions) => Promise<T>,
): Promise<T> {
  using limit = deadline(clock, volumeTimeoutMs, 'a call of a volume', options);
  return await call(limit);
}

/** For work that goes on without the volumes that fail. */
export type TolerantOptions = CallOptions & {
  readonly onFailure?: ((id: VolumeId, error: CopysetError) => void) | undefined;
};

/** Works like `withVolumeTimeout`, but resolves with undefined if the volume fails or does not answer. */
export async function tryVolume<T>(
  clock: Clock,
  id: VolumeId,
  { signal, onFailure }: TolerantOptions,
  call: (options: CallOptions) => Promise<T>,
): Promise<T | undefined> {
  try {
    return await withVolumeTimeout(clock, { signal }, call);
  } catch (error) {
    throwIfAborted(signal);
    throwIfBug(error);
    onFailure?.(id, toCopysetError(error));
    return undefined;
  }
}
