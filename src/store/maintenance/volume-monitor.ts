/**
 * Checks every volume regularly: whether its path still leads to it, whether it responds, and whether a sync failed.
 * replica/core/volume-health.ts decides when a volume has been offline for too long. Unless that volume has the last
 * copies of some data, it is then marked lost: the layout changes, and the repair job does the rest. take-back.ts
 * watches for its return.
 *
 * In a site, the volumes of other nodes are checked only while there is a doubt; see cluster/volume-reports.ts.
 */

import { SlowCalls } from '../../base/async/slow-calls.ts';
import { deadline } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { type VolumeEntry, volumeCodec, volumeKey } from '../catalog/records/volume-entry.ts';
import { readRecord } from '../catalog/stored.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { changeVolumes, setVolumeState } from '../replica/change-volumes.ts';
import {
  haveLastCopies,
  inClasses,
  mayFail,
  type Placed,
  storedOn,
  weakenedClasses,
} from '../replica/core/may-fail.ts';
import { type CheckResult, type HealthRule, onVolumeCheck, type VolumeHealth } from '../replica/core/volume-health.ts';
import { atCommit } from '../replica/holdings.ts';
import { HoldingsScan } from '../replica/holdings-scan.ts';
import { LayoutPlanner } from '../replica/layout-planner.ts';
import { type RegisteredVolume, setOffline } from '../replica/volume-registry.ts';
import { forgetBacklog } from '../replica/write-backlog.ts';
import type { Storage } from '../startup/storage.ts';
import { isStillReadable } from '../volume/failures.ts';
import type { Volume } from '../volume/volume.ts';
import { classesInUse } from './removal-plan.ts';

export type VolumeMonitorOptions = {
  readonly storage: Storage;
  readonly log: Log;
  readonly rule: HealthRule;
  /** Called when the layout has changed, which creates work for the repair job. */
  readonly onLayoutChange: () => void;
  /** Whether the volume is still being opened. */
  readonly isOpening?: (id: VolumeId) => boolean;
  /** Whether the opening makes progress. The volume is not given up then, however long that takes. */
  readonly isLoading?: (id: VolumeId) => boolean;
  /** Whether another node decides when the volume is lost. It can be offline here, but is never marked lost. */
  readonly isElsewhere?: (id: VolumeId) => boolean;
  /** Called to close a lost volume. */
  readonly onLost: (id: VolumeId) => Promise<void>;
};

const checkTimeoutMs = 2_000;
/** The owner of a volume that is reported as failing has waited for it already. */
const recheckTimeoutMs = 500;
/** A storage engine may need seconds for an answer, and a check may have to renew the volume's lease, too. */
const engineTimeoutMs = 15_000;
/** The checks of other volumes and `status` wait only this long for an engine. Until it answers, its state stays. */
const engineWaitMs = 1_500;
const verdictPollMs = 200;
const neverLost: HealthRule = { goneGraceMs: Number.POSITIVE_INFINITY, silentGraceMs: Number.POSITIVE_INFINITY };

/** Why the store gives up a volume by itself. The cause is removed when an operator replaces the volume. */
const losses = {
  offline: { cause: 'offline', reason: 'it was offline or did not respond for too long' },
  whileDraining: { cause: 'offline-while-draining', reason: 'it was offline for too long while it was being drained' },
  syncFailed: { cause: 'sync-failed', reason: 'a sync failed' },
} as const;

type Loss = (typeof losses)[keyof typeof losses];

export function isLost({ cause }: VolumeEntry): boolean {
  return Object.values(losses).some((loss) => loss.cause === cause);
}

function offlineLoss({ state }: VolumeEntry): Loss {
  return state === 'draining' ? losses.whileDraining : losses.offline;
}

/** The entry of a volume that the store gives up by itself, and takes back if it returns. */
export function asLost(entry: VolumeEntry): VolumeEntry {
  return { ...entry, state: 'lost', ...offlineLoss(entry) };
}

/** The state that a lost volume gets when it returns; undefined if it is not expected back. */
export function stateOnReturn({ state, cause }: VolumeEntry): 'active' | 'draining' | undefined {
  if (state !== 'lost') return undefined;
  if (cause === 'offline-while-draining') return 'draining';
  return cause === 'offline' ? 'active' : undefined;
}

/**
 * When a volume stopped answering, and when it will count as lost (Infinity means never). Both are wall-clock times.
 */
export type Outage = {
  readonly sinceMs: number;
  readonly lostAtMs: number;
  /**
   * Whether the volume is past its deadline but was not marked lost, because it may have the last copy of some data.
   */
  readonly hasLastCopies: boolean;
  readonly isLoading?: true;
};

const postponedError = new CopysetError('busy', 'the repair queue is still being read, or the volume has returned');
const lastCopiesError = new CopysetError('precondition_failed', 'it may have the last copy of some data');
const readableCopiesError = new CopysetError('precondition_failed', 'its last copies can still be read');

const healthy: VolumeHealth = { state: 'ok', sinceMs: 0 };

type Observation = { readonly health: VolumeHealth; readonly addedAtMs: number };

export class VolumeMonitor {
  readonly #options: VolumeMonitorOptions;
  readonly #seen = new Map<VolumeId, Observation>();
  /** The state of retired volumes, which may still be read. */
  readonly #retired = new Map<VolumeId, VolumeHealth>();
  /** The volumes that are past their deadline but were not marked lost, because they may have last copies. */
  readonly #withLastCopies = new Set<VolumeId>();
  /** The volumes that the catalog may list as lost, because the commit reported a failure but may have taken effect. */
  readonly #maybeLost = new Set<VolumeId>();
  /** The volumes that have answered their last check, and to which no call has failed since. */
  readonly #answering = new WeakSet<Volume>();
  readonly #engineChecks: SlowCalls<Volume, CheckResult | 'pending'>;
  /** A drain that is refused in every round is planned only once. */
  readonly #planner = new LayoutPlanner();
  readonly #holdings: HoldingsScan;

  constructor(options: VolumeMonitorOptions) {
    this.#options = options;
    this.#holdings = new HoldingsScan(options.storage);
    this.#engineChecks = new SlowCalls(options.storage.repair.clock);
  }

  /** Returns the last observed health of a volume. A lost volume that is added again starts with a new history. */
  healthOf(id: VolumeId): VolumeHealth {
    const seen = this.#seen.get(id);
    const addedAtMs = this.#options.storage.registry.get(id)?.entry.addedAtMs;
    return seen === undefined || seen.addedAtMs !== addedAtMs ? healthy : seen.health;
  }

  outageOf(id: VolumeId): Outage | undefined {
    const rule = this.#ruleOf(id);
    const { clock } = this.#options.storage.repair;
    const { state, sinceMs } = this.healthOf(id);
    if (state !== 'gone' && state !== 'silent') return undefined;
    const wallMs = clock.wallMs() - (clock.monotonicMs() - sinceMs);
    const lostAtMs = wallMs + (state === 'gone' ? rule.goneGraceMs : rule.silentGraceMs);
    return {
      sinceMs: wallMs,
      lostAtMs,
      hasLastCopies: this.#withLastCopies.has(id),
      ...(this.#isLoading(id) && { isLoading: true }),
    };
  }

  #isLoading(id: VolumeId): boolean {
    const { storage, isLoading } = this.#options;
    return storage.registry.get(id)?.volume === undefined && isLoading?.(id) === true;
  }

  /**
   * Returns the grace periods of a volume. A volume in a storage engine always gets the longer period, because an
   * unreachable engine usually returns, and replacing its volumes means copying a lot of data.
   */
  #ruleOf(id: VolumeId): HealthRule {
    const { storage, rule, isElsewhere } = this.#options;
    if (isElsewhere?.(id) === true) return neverLost;
    const isInEngine = isUrl(storage.registry.get(id)?.entry.path ?? '');
    return isInEngine ? { ...rule, goneGraceMs: Math.max(rule.goneGraceMs, rule.silentGraceMs) } : rule;
  }

  /** Checks every volume that has blocks or may still be read, unless another node vouches for it. */
  async round(signal: AbortSignal): Promise<void> {
    const { registry } = this.#options.storage;
    const isDue = ({ volume, isOnOtherNode, isOffline, reported }: RegisteredVolume) =>
      !isOnOtherNode || reported !== 'ok' || isOffline || volume === undefined || !this.#answering.has(volume);
    const due = (volumes: readonly RegisteredVolume[]) => volumes.filter(isDue);
    const retired = registry.all().filter(({ entry, volume }) => entry.state === 'retired' && volume !== undefined);
    await Promise.all([
      ...due(registry.holding()).map((registered) => this.look(registered, signal)),
      ...due(retired).map((registered) => this.#checkRetired(registered, signal)),
    ]);
  }

  /** Call this after a failed call. The volume is then checked in every round until it answers. */
  doubt(id: VolumeId): void {
    const volume = this.#options.storage.registry.volume(id);
    if (volume !== undefined) this.#answering.delete(volume);
  }

  /** Checks one volume and acts on the result. `status` calls this too, because it must show the current state. */
  async look(registered: RegisteredVolume, signal: AbortSignal): Promise<VolumeHealth> {
    const { storage, log } = this.#options;
    const { id, addedAtMs } = registered.entry;
    const result = await this.#check(registered, signal);
    const before = this.healthOf(id);
    if (result === 'pending') return before;
    const check = { result, atMs: storage.repair.clock.monotonicMs() };
    // The volume may have been given up or added again during the check.
    if (registered.entry.state === 'lost' || registered.entry.addedAtMs !== addedAtMs) return before;
    // A volume counts as lost only when the catalog says so. Until then, it can recover.
    const after = onVolumeCheck(neverLost, before, check);
    this.#seen.set(id, { health: after, addedAtMs });
    if (registered.isOffline && after.state === 'ok') noteReturn(registered);
    setOffline(registered, after.state === 'silent' || after.state === 'gone');
    if (after.state === 'ok') this.#withLastCopies.delete(id);
    else registered.isUnreliable = true;
    const level = registered.isOnOtherNode ? 'debug' : 'warn';
    if (after.state !== before.state)
      log[level]('Volume state changed.', { volume: id, from: before.state, to: after.state });
    const due = onVolumeCheck(this.#ruleOf(id), before, check).state;
    if (due === 'retired' && registered.entry.state !== 'retired')
      await this.#recordFailure(registered, 'retired', signal);
    else if ((due === 'lost' && !this.#isLoading(id)) || (await this.#wasRecordedAsLost(id, signal)))
      await this.#recordFailure(registered, 'lost', signal);
    return this.healthOf(id);
  }

  /**
   * Ends the grace period of a disk of this node if it is gone. Like any lost volume, it is taken back if it returns,
   * and it is not given up if it may have last copies.
   */
  async giveUpIfGone(registered: RegisteredVolume, signal: AbortSignal): Promise<void> {
    const { id, path } = registered.entry;
    if (isUrl(path) || this.#options.isElsewhere?.(id) === true) return;
    const isHolding = () => registered.entry.state !== 'lost';
    while ((await this.look(registered, signal)).state === 'gone' && isHolding()) {
      await this.#recordFailure(registered, 'lost', signal);
      if (!isHolding() || this.#withLastCopies.has(id)) return;
      await this.#options.storage.repair.clock.sleep(verdictPollMs, { signal });
    }
  }

  /** Closes a volume that the operator has given up, if it does not answer now. No call then has to wait for it. */
  async releaseIfSilent(registered: RegisteredVolume, signal: AbortSignal): Promise<void> {
    const result = await this.#check(registered, signal);
    // A lost volume is not checked again, so moves would wait forever for one that stays open while it is offline.
    const staysOffline = registered.isOffline && (result === 'pending' || registered.entry.state === 'lost');
    const isSilent = result === 'silent' || staysOffline;
    if (result === 'gone' || isSilent) this.#release(registered, this.#options.onLost);
  }

  /**
   * Checks a retired volume, which stays open because it may have the last copy of a block. The volume is closed if it
   * is offline or hangs for too long.
   */
  async #checkRetired(registered: RegisteredVolume, signal: AbortSignal): Promise<void> {
    const { storage, rule, onLost } = this.#options;
    const { id } = registered.entry;
    const result = await this.#check(registered, signal);
    if (result === 'pending') return;
    const before = this.#retired.get(id) ?? healthy;
    const seen = { result: result === 'retired' ? 'ok' : result, atMs: storage.repair.clock.monotonicMs() } as const;
    const after = onVolumeCheck(rule, before, seen);
    this.#retired.set(id, after);
    setOffline(registered, after.state !== 'ok');
    if (after.state === 'lost') this.#release(registered, onLost);
  }

  async #check(registered: RegisteredVolume, signal: AbortSignal): Promise<CheckResult | 'pending'> {
    const { clock } = this.#options.storage.repair;
    const { volume, entry } = registered;
    if (volume === undefined)
      return this.#options.isOpening?.(entry.id) || this.#isLoading(entry.id) ? 'silent' : 'gone';
    const isFailing = registered.isOnOtherNode && registered.reported === 'failing';
    if (!isUrl(entry.path)) return this.#ask(registered, volume, isFailing ? recheckTimeoutMs : checkTimeoutMs, signal);
    const timed = async () => {
      const startedMs = clock.monotonicMs();
      const result = await this.#ask(registered, volume, engineTimeoutMs);
      registered.checkMs = clock.monotonicMs() - startedMs;
      return result;
    };
    const result = await this.#engineChecks.poll(volume, timed, { waitMs: engineWaitMs, signal });
    return result === 'pending' && isFailing ? 'silent' : result;
  }

  /** The result is `pending` if a disk or its node is too busy for the check, which says nothing about its health. */
  async #ask(
    registered: RegisteredVolume,
    volume: Volume,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<CheckResult | 'pending'> {
    using limit = deadline(this.#options.storage.repair.clock, timeoutMs, 'the check of a volume', { signal });
    try {
      await volume.check(limit);
      this.#answering.add(volume);
      registered.checkError = undefined;
      return 'ok';
    } catch (thrown) {
      this.#answering.delete(volume);
      if (signal?.aborted === true) throw thrown;
      const error = toCopysetError(thrown);
      if (error.code === 'busy' && !isUrl(registered.entry.path) && registered.reported !== 'failing') return 'pending';
      if (error.code !== 'timeout' || !registered.isOffline) registered.checkError = error;
      if (error.code === 'volume.retired') return 'retired';
      // A volume that is being emptied needs no writes.
      if (isStillReadable(error) && registered.entry.state !== 'active') return 'ok';
      return error.code === 'volume.gone' ? 'gone' : 'silent';
    }
  }

  async #wasRecordedAsLost(id: VolumeId, signal: AbortSignal): Promise<boolean> {
    if (!this.#maybeLost.has(id)) return false;
    const stored = await readRecord(this.#options.storage.repair.kv, volumeCodec, volumeKey(id), { signal });
    if (stored?.record.state === 'lost') return true;
    this.#maybeLost.delete(id);
    return false;
  }

  async #recordFailure(registered: RegisteredVolume, state: 'lost' | 'retired', signal: AbortSignal): Promise<void> {
    const { storage, log, onLayoutChange, onLost } = this.#options;
    const { id, path, addedAtMs } = registered.entry;
    const loss = state === 'lost' ? offlineLoss(registered.entry) : losses.syncFailed;
    try {
      const layouts = await (state === 'lost'
        ? this.#recordLoss(registered, loss, signal)
        : setVolumeState(storage.repair.kv, id, { state, ...loss }, { signal }));
      registered.entry = { ...registered.entry, state, ...loss };
      this.#seen.set(id, { health: { state, sinceMs: storage.repair.clock.monotonicMs() }, addedAtMs });
      this.#maybeLost.delete(id);
      this.#withLastCopies.delete(id);
      if (state === 'lost') this.#release(registered, onLost);
      await Promise.all(layouts.map(({ classId }) => storage.layouts.refresh(classId, { signal })));
      log.error('Volume lost. Re-replicating its blocks to other volumes.', { volume: id, path, reason: loss.reason });
      onLayoutChange();
    } catch (thrown) {
      if (thrown === postponedError) return;
      if (thrown === lastCopiesError) return this.#reportLastCopies(registered);
      if (thrown === readableCopiesError) return this.#drain(registered, signal);
      if (registered.entry.state !== state) this.#maybeLost.add(id);
      const error = toCopysetError(thrown);
      if (signal.aborted) throw error;
      throw new CopysetError(
        error.code,
        `volume ${registered.entry.id} is ${state}, but this could not be recorded: ${error.message}`,
        { cause: error },
      );
    }
  }

  /**
   * Marks the volume as lost, or rejects with `lastCopiesError` if it may have the last copy of some data. The commit
   * succeeds only if the layouts that this decision was based on have not changed.
   */
  async #recordLoss(registered: RegisteredVolume, loss: Loss, signal: AbortSignal): Promise<readonly ClassLayout[]> {
    const { storage } = this.#options;
    const { id } = registered.entry;
    if (await this.#wasRecordedAsLost(id, signal)) return await changeVolumes(storage.repair.kv, () => [], { signal });
    const sinceMs = this.healthOf(id).unwellSinceMs ?? storage.repair.clock.monotonicMs();
    const holdings = await this.#holdings.poll({ sinceMs, isRepeated: this.#withLastCopies.has(id), signal });
    if (holdings === undefined) throw postponedError;
    const classes = await classesInUse(storage, { signal });
    // The layouts of the scan count too, because a move that has ended since may have added to the queue.
    const hadLastCopies = haveLastCopies(inClasses(holdings, classes), [id]);
    if (!hadLastCopies && (await this.#check(registered, signal)) === 'ok') throw postponedError;
    const change = (volumes: readonly VolumeEntry[], layouts: readonly ClassLayout[]): VolumeEntry[] => {
      const entry = volumes.find((volume) => volume.id === id);
      if (entry === undefined || entry.state === 'lost') return [];
      if (this.healthOf(id).state === 'ok') throw postponedError;
      if (hadLastCopies) throw lastCopiesError;
      const held = inClasses(atCommit(holdings, volumes, layouts), classes);
      if (haveLastCopies(held, [id])) throw lastCopiesError;
      const mayDrain = loss === losses.offline && storage.registry.isReadOnly(id);
      if (mayDrain && mayFail(held, { only: storedOn([id]) }) < 0) throw readableCopiesError;
      return [{ ...entry, state: 'lost', ...loss }];
    };
    return await changeVolumes(storage.repair.kv, change, { signal });
  }

  /** Unlike a loss, a drain does not end when the disk recovers. So a volume that some bucket needs is kept instead. */
  async #drain(registered: RegisteredVolume, signal: AbortSignal): Promise<void> {
    const { storage, log, onLayoutChange } = this.#options;
    const { id, path } = registered.entry;
    const to = { state: 'draining', cause: 'errors', reason: 'it took no writes for too long' } as const;
    const classes = await classesInUse(storage, { signal });
    const change = (volumes: readonly VolumeEntry[]) =>
      volumes.flatMap((entry) => (entry.id === id && entry.state === 'active' ? { ...entry, ...to } : []));
    const check = (before: Placed, after: Placed) => {
      if (weakenedClasses(before, after, classes).length > 0) throw lastCopiesError;
    };
    try {
      await changeVolumes(storage.repair.kv, change, { signal, check, planner: this.#planner });
    } catch (error) {
      if (error !== lastCopiesError) throw error;
      return this.#reportLastCopies(registered);
    }
    if (registered.entry.state === 'active') registered.entry = { ...registered.entry, ...to };
    await storage.layouts.refreshAll({ signal });
    log.error('Volume takes no writes. Moving its blocks to other volumes.', { volume: id, path });
    onLayoutChange();
  }

  #reportLastCopies({ entry: { id, path } }: RegisteredVolume): void {
    if (this.#withLastCopies.has(id)) return;
    this.#withLastCopies.add(id);
    const message =
      'Volume has been offline for too long, but is kept, because it may have the last copy of some data.';
    this.#options.log.error(message, { volume: id, path });
  }

  /** Starts closing the volume, but does not wait for that, because the device may hang. */
  #release(registered: RegisteredVolume, onLost: (id: VolumeId) => Promise<void>): void {
    registered.volume = undefined;
    onLost(registered.entry.id).catch((error: unknown) =>
      this.#options.log.warn('Lost volume could not be closed.', { volume: registered.entry.id, error }),
    );
  }
}

/** Forgets the outage of a volume that answers again. */
export function noteReturn(registered: RegisteredVolume): void {
  setOffline(registered, false);
  if (registered.volume !== undefined) forgetBacklog(registered.volume);
  // An unreliable disk gets no journal, and in an idle store, no read or write would show that it works again.
  const isLocalDisk = !registered.isOnOtherNode && !isUrl(registered.entry.path);
  if (isLocalDisk && registered.pendingWrites === 0) registered.isUnreliable = false;
}
