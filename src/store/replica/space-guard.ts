/**
 * Decides whether work that no client waits for may write to a volume now. Repair may fill a volume. All other such
 * work leaves a reserve for the clients. See docs/design/repair.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { becauseOf } from '../../base/error-subcodes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { copysetOf } from '../layout/layout.ts';
import type { SealedBlock } from '../volume/stored-form.ts';
import type { PutOptions, Volume, VolumeUsage } from '../volume/volume.ts';
import { slotsNeeded } from './core/spare.ts';
import type { Layouts } from './layouts.ts';
import { clientReserveOf, headroomOf } from './nearly-full.ts';
import { type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

/** Optional data leaves more free space than other work, and it is no shortage if it does not fit. */
export type Need = { readonly bytes: number; readonly isRepair: boolean; readonly isOptional?: boolean };

/**
 * - `full`: a repair does not fit.
 * - `reserve`: other work would take the space that is kept for clients.
 * - `rejects`: the volume reports free space, but its puts fail.
 */
export type Shortage = { readonly volume: VolumeId; readonly cause: 'full' | 'reserve' | 'rejects' };

/** The space counts as taken until the claim is disposed of, because the volumes do not report it yet. */
export type Claim = Disposable & { readonly refused: readonly VolumeId[] };

/** The bytes of all claims on a file system so far, and of those that have ended. */
type Claimed = { begun: number; ended: number };

type VolumeSpace = {
  measured?: { readonly usage: VolumeUsage; readonly claimed: Claimed; readonly ended: number };
  measuring?: Promise<void> | undefined;
  askedAtMs: number;
  /** The number of puts that have failed in a row, and when the last one was tried. */
  failures: number;
  triedAtMs: number;
};

const maxAgeMs = 1_000;
/** Work goes on with the previous measurement if a volume takes longer. */
const measureWaitMs = 250;
/** After this many failed puts, a volume gets only one block in each period, until it takes one. */
const probing = { afterFailures: 3, periodMs: 10_000 };
/** Work that still waits asks again within this time. */
const forgetShortageMs = 60_000;

type Dependencies = { readonly registry: VolumeRegistry; readonly layouts: Layouts; readonly clock: Clock };

export class SpaceGuard {
  readonly #deps: Dependencies;
  readonly #volumes = new WeakMap<Volume, VolumeSpace>();
  readonly #fileSystems = new Map<string, Claimed>();
  readonly #shortages = new Map<string, Shortage & { readonly need: Need; readonly atMs: number }>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** The volumes for which work of this process waits. */
  get shortages(): Shortage[] {
    return [...this.#shortages.values()].map(({ volume, cause }) => ({ volume, cause }));
  }

  /** Forgets the shortages that have ended. Call this regularly. */
  async review(call: CallOptions): Promise<void> {
    const { registry, clock } = this.#deps;
    for (const [key, { volume, cause, need, atMs }] of this.#shortages) {
      const space = registry.get(volume)?.entry.state === 'active' ? await this.#look(volume, call) : undefined;
      const lasts = space !== undefined && (cause === 'rejects' ? space.failures > 0 : !fits(space, need));
      if (!lasts || clock.monotonicMs() - atMs > forgetShortageMs) this.#shortages.delete(key);
    }
  }

  /** Whether one of the volumes has some free space, but less than `bytes`. */
  async hasLessThan(volumes: readonly VolumeId[], bytes: number, call: CallOptions): Promise<boolean> {
    const spaces = await Promise.all(volumes.map((id) => this.#look(id, call)));
    return spaces.map((space) => space?.measured?.usage.freeBytes ?? 0).some((free) => free > 0 && free < bytes);
  }

  /** Claims the space on each volume that has it. A volume whose space is unknown is not refused. */
  async claim(volumes: readonly VolumeId[], need: Need, call: CallOptions): Promise<Claim> {
    const spaces = await Promise.all(volumes.map((id) => this.#look(id, call)));
    const [refused, granted]: [VolumeId[], Claimed[]] = [[], []];
    for (const [at, volume] of volumes.entries()) {
      const space = spaces[at];
      if (space?.measured === undefined) continue;
      if (fits(space, need)) {
        space.measured.claimed.begun += need.bytes;
        granted.push(space.measured.claimed);
      } else {
        refused.push(volume);
        if (need.isOptional !== true) this.#note({ volume, cause: need.isRepair ? 'full' : 'reserve' }, need);
      }
    }
    const end = () => {
      for (const claimed of granted.splice(0)) claimed.ended += need.bytes;
    };
    return { refused, [Symbol.dispose]: end };
  }

  /** Works like `claim`, for a caller that writes with `put`. It also refuses the volumes whose puts keep failing. */
  async claimForPut(volumes: readonly VolumeId[], need: Need, call: CallOptions): Promise<Claim> {
    const claim = await this.claim(volumes, need, call);
    const nowMs = this.#deps.clock.monotonicMs();
    const refused = [...claim.refused];
    for (const id of volumes.filter((each) => !claim.refused.includes(each))) {
      const volume = this.#deps.registry.volume(id);
      const space = volume && this.#spaceOf(volume);
      if (space === undefined || space.failures < probing.afterFailures) continue;
      this.#note({ volume: id, cause: 'rejects' }, need);
      if (nowMs - space.triedAtMs < probing.periodMs) refused.push(id);
      else space.triedAtMs = nowMs;
    }
    return { ...claim, refused };
  }

  /** Writes a copy or fragment for a repair or a move, and remembers whether the volume took it. */
  async put(volume: Volume, block: SealedBlock, options: PutOptions): Promise<void> {
    const space = this.#spaceOf(volume);
    try {
      await volume.put(block, options);
      space.failures = 0;
    } catch (error) {
      if (isCopysetError(error, 'disk.full', 'disk.io', 'volume.gone', 'volume.retired', 'access.denied'))
        space.failures += 1;
      space.triedAtMs = this.#deps.clock.monotonicMs();
      throw error;
    }
  }

  /** Claims the space for a new block. Rejects with `disk.full` if its quorum needs the clients' reserve. */
  async claimBlock({ address, payloadBytes }: SealedBlock, quorum: number, call: CallOptions): Promise<Disposable> {
    const { layout, copyset, claim } = await this.#claimCopyset(address, { bytes: payloadBytes }, call);
    const dispensable = layout.coded === undefined ? Math.max(0, copyset.length - quorum) : 0;
    if (claim.refused.length <= dispensable) return claim;
    claim[Symbol.dispose]();
    throw onlyReserveLeft(claim.refused);
  }

  /** Claims the space for a block that the site can do without. Rejects with `disk.full` if a volume would run low. */
  async claimOptional(
    { name, bytes }: { name: BlockName; bytes: number },
    classId: number,
    call: CallOptions,
  ): Promise<Disposable> {
    const { claim } = await this.#claimCopyset({ name, classId }, { bytes, isOptional: true }, call);
    if (claim.refused.length === 0) return claim;
    claim[Symbol.dispose]();
    throw new CopysetError('disk.full', `volume ${claim.refused[0]} has too little free space for optional data`);
  }

  /** Claims each volume's share of a new block. `need` has the size of the whole block. */
  async #claimCopyset(
    { name, classId }: { readonly name: BlockName; readonly classId: number },
    need: Omit<Need, 'isRepair'>,
    call: CallOptions,
  ) {
    const layout = await this.#deps.layouts.current(classId, call);
    const copyset = copysetOf(layout, name);
    const bytes = Math.ceil(need.bytes / slotsNeeded(classId));
    return { layout, copyset, claim: await this.claim(copyset, { ...need, bytes, isRepair: false }, call) };
  }

  /** Rejects with `disk.full` if a volume of the class has only the clients' reserve left. */
  async requireInClass(classId: number, call: CallOptions): Promise<void> {
    const { copysets } = await this.#deps.layouts.current(classId, call);
    using claim = await this.claim([...new Set(copysets.flat())], { bytes: 0, isRepair: false }, call);
    if (claim.refused.length > 0) throw onlyReserveLeft(claim.refused);
  }

  #note(shortage: Shortage, need: Need): void {
    const atMs = this.#deps.clock.monotonicMs();
    this.#shortages.set(`${shortage.volume} ${shortage.cause}`, { ...shortage, need, atMs });
  }

  #spaceOf(volume: Volume): VolumeSpace {
    const space = this.#volumes.get(volume) ?? { askedAtMs: Number.NEGATIVE_INFINITY, failures: 0, triedAtMs: 0 };
    this.#volumes.set(volume, space);
    return space;
  }

  /** Measures the volume if that is due. Resolves with undefined if it is not available. */
  async #look(id: VolumeId, { signal }: CallOptions): Promise<VolumeSpace | undefined> {
    const { registry, clock } = this.#deps;
    const volume = registry.isOffline(id) ? undefined : registry.volume(id);
    if (volume === undefined) return undefined;
    const space = this.#spaceOf(volume);
    if (space.measuring === undefined && (clock.monotonicMs() - space.askedAtMs >= maxAgeMs || isOverclaimed(space))) {
      space.askedAtMs = clock.monotonicMs();
      space.measuring = this.#measure(volume, space);
    }
    const waitMs = space.askedAtMs + measureWaitMs - clock.monotonicMs();
    if (space.measuring !== undefined && waitMs > 0) await settlesWithin(space.measuring, waitMs, { clock, signal });
    return space;
  }

  /** Several callers share a measurement, so none of them may abort it. The volume monitor deals with failures. */
  async #measure(volume: Volume, space: VolumeSpace): Promise<void> {
    const { registry, clock } = this.#deps;
    const before = space.measured && { claimed: space.measured.claimed, ended: space.measured.claimed.ended };
    const [answer] = await Promise.allSettled([withVolumeTimeout(clock, {}, (call) => volume.usage(call))]);
    space.measuring = undefined;
    if (answer.status === 'rejected') return;
    const usage = answer.value;
    const key = usage.device === undefined ? volume.id : `${registry.get(volume.id)?.node} ${usage.device}`;
    const claimed = this.#fileSystems.getOrInsertComputed(key, () => ({ begun: 0, ended: 0 }));
    space.measured = { usage, claimed, ended: before?.claimed === claimed ? before.ended : claimed.ended };
  }
}

/** The last block may reach into the reserve. The volume is then nearly full, which makes garbage collection hurry. */
function fits({ measured }: VolumeSpace, { bytes, isRepair, isOptional }: Need): boolean {
  if (measured === undefined) return true;
  const { usage, claimed, ended } = measured;
  // A repair does not make way for other claims, because it does no harm if its put fails.
  if (isRepair) return usage.freeBytes >= bytes;
  const freeBytes = usage.freeBytes - (claimed.begun - ended);
  return freeBytes > (isOptional === true ? bytes + headroomOf(usage) : Math.max(bytes, clientReserveOf(usage)));
}

/** Whether so many claims have ended that the measurement is outdated. Some of them may have written nothing. */
function isOverclaimed({ measured }: VolumeSpace): boolean {
  if (measured === undefined) return false;
  const { usage, claimed, ended } = measured;
  return claimed.ended - ended > Math.max(0, usage.freeBytes - clientReserveOf(usage)) / 4;
}

function onlyReserveLeft(volumes: readonly VolumeId[]): CopysetError {
  const message = `volume ${volumes[0]} is nearly full, and its last space is kept for clients`;
  return new CopysetError('disk.full', message, { details: { ...becauseOf('volume.reserve'), volumes: [...volumes] } });
}
