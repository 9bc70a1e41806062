/** Writes one block to all members of its copyset at once. The decisions are in core/write-set.ts. */

import { abortedError } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError, type ErrorCode, isCopysetError, toCopysetError } from '../../base/errors.ts';
import { holdDuring } from '../../base/memory/block-memory.ts';
import { type ErasureCode, fragmentCount } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Copyset } from '../layout/layout.ts';
import type { SealedBlock } from '../volume/stored-form.ts';
import type { PutOptions } from '../volume/volume.ts';
import { remoteStragglerMs } from './core/busy-links.ts';
import {
  decideWrite,
  isQuorum,
  missingTargets,
  onWriteEvent,
  startWriteSet,
  type WriteDecision,
  type WriteEvent,
  type WriteSet,
} from './core/write-set.ts';
import { type RegisteredVolume, type VolumeRegistry, volumeTimeoutMs } from './volume-registry.ts';
import { backlogOf } from './write-backlog.ts';

export type WriteContext = {
  readonly registry: VolumeRegistry;
  readonly clock: Clock;
  /** How long a write waits for the remaining copies after its quorum. Other nodes can get longer: busy-links.ts. */
  readonly stragglerMs: number;
  readonly onFailure: (id: VolumeId, error: CopysetError) => void;
};

export type WriteRequest = PutOptions & {
  readonly targets: Copyset;
  readonly quorum: number;
  /** With this, each target gets its fragment instead of the block. */
  readonly coded?: {
    readonly code: ErasureCode;
    readonly fragmentFor: (id: VolumeId) => SealedBlock;
    /** The size of all fragments. One unfinished put keeps them all in memory. */
    readonly heldBytes: number;
    /** Hashes the whole block again. */
    readonly matchesName: () => boolean;
  };
};

/** A coded write that waits for a volume looks this often whether that volume was marked offline. */
const decideAgainMs = 100;

/** The result of a write. The list that `missing()` returns shrinks as slow copies finish. */
export type WriteOutcome = { readonly missing: () => VolumeId[] };

/**
 * Writes all copies, and rejects if W copies cannot be written. Once W copies are durable, it waits a limited time for
 * the remaining writes and then resolves. Unfinished writes continue in the background, and hold the block's memory.
 */
export function writeCopies(context: WriteContext, block: SealedBlock, request: WriteRequest): Promise<WriteOutcome> {
  const { registry, clock } = context;
  const { targets, quorum, signal } = request;
  if (signal?.aborted) return Promise.reject(abortedError(signal));
  const coded = request.coded && { code: request.coded.code, isOffline: (id: VolumeId) => registry.hasFailed(id) };
  let set = startWriteSet({ targets, quorum, coded, domainOf: (id) => registry.domainOf(id), nodeOf: registry.nodeOf });
  let decision: WriteDecision = targets.length === 0 ? 'failed' : 'pending';
  const decided = Promise.withResolvers<void>();
  const answered = Promise.withResolvers<void>();
  const skipped = SkippedVolumes.find(context, set);
  const startedMs = clock.monotonicMs();
  const progress = { missing: missingTargets(set) };
  const decide = () => {
    if (decision === 'pending') decision = decideWrite(set);
    if (decision !== 'pending') decided.resolve();
    skipped?.reconsider(set, decision);
  };
  const report = (event: WriteEvent) => {
    set = onWriteEvent(set, event);
    progress.missing = missingTargets(set);
    decide();
    if (set.durable.size + set.failures.size === targets.length) answered.resolve();
  };
  const finish = async () => {
    const stepMs = coded === undefined ? volumeTimeoutMs : decideAgainMs;
    for (let waitedMs = 0; decision === 'pending' && waitedMs < volumeTimeoutMs; waitedMs += stepMs)
      if (!(await settlesWithin(decided.promise, stepMs, { clock, signal }))) decide();
    if (decision === 'pending' || decision === 'failed') throw notDurable(set);
    const isPending = (id: VolumeId) => !set.durable.has(id) && !set.failures.has(id);
    const stragglers = () => targets.filter(isPending).flatMap((id) => registry.get(id) ?? []);
    const awaited = stragglers().filter(({ isUnreliable }) => !isUnreliable);
    const took = { bytes: block.payloadBytes, quorumMs: clock.monotonicMs() - startedMs };
    if (awaited.length > 0 && !(await settlesWithin(answered.promise, patienceMs(context, awaited, took), { clock })))
      for (const straggler of stragglers()) straggler.isUnreliable = true;
    return outcomeOf(progress);
  };
  const { promise: movedOn, resolve: moveOn } = Promise.withResolvers<void>();
  for (const id of targets) {
    const copy = request.coded?.fragmentFor(id) ?? block;
    void holdDuring(copy.payload, () => writeCopy(context, copy, { request, id, skipped, movedOn })).then(report);
  }
  return finish().finally(moveOn);
}

/** A request keeps its outcomes until it commits. A closure of `writeCopies` would keep the block's bytes as long. */
function outcomeOf(progress: { readonly missing: readonly VolumeId[] }): WriteOutcome {
  return { missing: () => [...progress.missing] };
}

function patienceMs(
  { stragglerMs }: WriteContext,
  stragglers: readonly RegisteredVolume[],
  took: { readonly bytes: number; readonly quorumMs: number },
): number {
  const remote = stragglers.filter(({ isOnOtherNode }) => isOnOtherNode);
  const delaysMs = remote.map(({ pendingWriteBytes }) =>
    remoteStragglerMs({ ...took, pendingBytes: pendingWriteBytes }),
  );
  return Math.max(stragglerMs, ...delaysMs);
}

/**
 * The unreliable volumes that a write skips because they still have an earlier write pending. The block is written to
 * them only if the other volumes fail or take too long to make W copies durable.
 */
class SkippedVolumes {
  readonly #context: WriteContext;
  readonly #ids: readonly VolumeId[];
  readonly #decided = Promise.withResolvers<boolean>();

  /** Returns undefined if no volume needs to be skipped, or if the other volumes cannot reach the quorum alone. */
  static find(context: WriteContext, set: WriteSet): SkippedVolumes | undefined {
    const { registry } = context;
    const { targets } = set.rule;
    const stuck = targets.filter((id) => {
      const registered = registry.get(id);
      return registered?.volume !== undefined && registered.isUnreliable && registered.pendingWrites > 0;
    });
    if (stuck.length === 0) return undefined;
    const others = targets.filter((id) => !stuck.includes(id) && registry.volume(id) !== undefined);
    return isQuorum(set, others) ? new SkippedVolumes(context, stuck) : undefined;
  }

  private constructor(context: WriteContext, ids: readonly VolumeId[]) {
    this.#context = context;
    this.#ids = ids;
  }

  has(id: VolumeId): boolean {
    return this.#ids.includes(id);
  }

  /** Resolves with whether the skipped volumes must be written to after all. */
  areNeeded(): Promise<boolean> {
    const { clock, stragglerMs } = this.#context;
    return Promise.race([this.#decided.promise, clock.sleep(stragglerMs).then(() => true)]);
  }

  reconsider(set: WriteSet, decision: WriteDecision): void {
    const { targets } = set.rule;
    const others = targets.filter((id) => !this.has(id) && !set.failures.has(id));
    if (!isQuorum(set, others)) this.#decided.resolve(true);
    else if (decision !== 'pending') this.#decided.resolve(false);
  }
}

type CopyRequest = {
  readonly request: WriteRequest;
  readonly id: VolumeId;
  readonly skipped: SkippedVolumes | undefined;
  /** Resolves when the request no longer waits for this copy. */
  readonly movedOn: Promise<void>;
};

async function writeCopy(context: WriteContext, block: SealedBlock, copy: CopyRequest): Promise<WriteEvent> {
  const { request, id, skipped, movedOn } = copy;
  const registered = context.registry.get(id);
  if (registered?.volume === undefined)
    return { kind: 'failed', volume: id, error: new CopysetError('volume.gone', `volume ${id} is not here`) };
  const { volume } = registered;
  const backlog = backlogOf(volume);
  const write = { clock: context.clock, movedOn };
  const isSkipped = skipped?.has(id) && !(await skipped.areNeeded());
  if (isSkipped || (backlog.isFull && !(await backlog.waitForCapacity(write))))
    return { kind: 'failed', volume: id, error: new CopysetError('busy', `volume ${id} is stuck`) };
  registered.pendingWrites += 1;
  registered.pendingWriteBytes += block.payloadBytes;
  const untrack = backlog.track(request.coded?.heldBytes ?? block.payloadBytes, write);
  try {
    const startedMs = context.clock.monotonicMs();
    // An abort would not stop a local write, but only hide it from the backlog.
    const signal = registered.isOnOtherNode ? request.signal : undefined;
    const kind = await volume.put(block, { signal, replace: request.replace === true }).catch((error: unknown) => {
      // A volume cannot tell which of two fragments with valid checksums is right, so it keeps its own.
      if (!isCopysetError(error, 'request.digest_mismatch') || request.coded?.matchesName() !== true) throw error;
      return volume.put(block, { signal, replace: true });
    });
    if (kind === 'stored') registered.speed.recordWrite(block.payloadBytes, context.clock.monotonicMs() - startedMs);
    registered.isUnreliable = false;
    return { kind, volume: id };
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (error.code !== 'request.aborted' && error.code !== 'disk.full') registered.isUnreliable = true;
    context.onFailure(id, error);
    return { kind: 'failed', volume: id, error };
  } finally {
    registered.pendingWrites -= 1;
    registered.pendingWriteBytes -= block.payloadBytes;
    untrack();
  }
}

/**
 * Builds the error for a write that missed its quorum. If any volume is full, the code is `disk.full` and the details
 * list only the full volumes.
 */
function notDurable(set: WriteSet): CopysetError {
  const errors = [...set.failures.values()];
  const codes = new Set<ErrorCode>(errors.map((error) => error.code));
  const full = [...set.failures].flatMap(([id, error]) => (error.code === 'disk.full' ? id : []));
  const code =
    full.length > 0
      ? 'disk.full'
      : codes.has('request.aborted') && codes.size === 1
        ? 'request.aborted'
        : 'write.not_durable';
  const volumes = missingTargets(set);
  const reasons = volumes.map((id) => `${id}: ${set.failures.get(id)?.message ?? 'no answer yet'}`).join('; ');
  const message = `${shortfall(set)} (${reasons || 'too few volumes'})`;
  return new CopysetError(code, message, { cause: errors[0], details: { volumes: full.length > 0 ? full : volumes } });
}

function shortfall({ durable, rule: { quorum, coded } }: WriteSet): string {
  if (coded !== undefined) {
    const all = fragmentCount(coded.code);
    const need = quorum >= all ? 'all are needed' : `${coded.code.data} must remain after another failure`;
    return `only ${durable.size} of ${all} fragments could be written, but ${need}`;
  }
  return durable.size < quorum
    ? `only ${durable.size} of the ${quorum} copies that must be durable could be written`
    : 'the copies that could be written are on too few nodes or disks';
}
