/**
 * Reads a block from the best volume, sends a second request if that is slow, verifies the bytes, and reports bad
 * copies. The decisions are in core/read-race.ts.
 */

import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { type Deadline, deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Copyset } from '../layout/layout.ts';
import { loadBlockRange, readBlockChunks, readBlockRange, readStored, readWholeBlock } from '../volume/read-block.ts';
import type { Volume } from '../volume/volume.ts';
import { placeMarker, type ReadContext } from './cached-copies.ts';
import { remoteHedgeMs } from './core/busy-links.ts';
import {
  type Candidate,
  onReadEvent,
  orderCandidates,
  type ReadEffect,
  type ReadEvent,
  startReadRace,
} from './core/read-race.ts';
import { slowFactor } from './core/speed.ts';
import { type RegisteredVolume, volumeTimeoutMs } from './volume-registry.ts';

export type ReadRequest = CallOptions & {
  readonly holders: Copyset;
  /** Volumes that may have a copy although the layout does not list them. They are tried last. */
  readonly lastResort?: Copyset;
  readonly range?: ByteRange | undefined;
  /** The size of the block, if the caller knows it. */
  readonly blockBytes?: number | undefined;
  /** Verify the whole block against its name, not only against checksums, because it will be copied. */
  readonly byName?: boolean;
  /** Return the whole stored form, for a caller that needs its header. */
  readonly asStored?: boolean;
  /** Leave the range in the page cache if the volume can do that. The result is then `leftInPageCache`. */
  readonly prefersPageCache?: boolean | undefined;
  /** A whole block may be read past the page cache. */
  readonly isOnce?: boolean | undefined;
  /** The volumes on which a missing copy is an error. Other volumes may lack the block, for example during a move. */
  readonly owedOn?: Copyset;
};

export const leftInPageCache: Uint8Array = new Uint8Array(0);

/**
 * The reason for aborting the slower reads. The error is created only once, because capturing a stack trace is slow.
 */
const raceIsOver = new CopysetError('request.aborted', 'another copy was read');

/** An unreliable volume is tried again after this time. Otherwise only a write would show that it works again. */
const retryUnreliableMs = 10_000;

type FirstRead = { readonly id: VolumeId; readonly startedMs: number; readonly result: Promise<unknown> };
/** A repair keeps the disks busy. Hedged reads would double that load, so it sends one only if a volume hangs. */
const repairHedgeMs = volumeTimeoutMs / 2;

/** Returns verified bytes from the first volume that has them. Rejects with `block.unavailable` if none has. */
export async function readCopies(
  context: ReadContext,
  address: BlockAddress,
  request: ReadRequest,
): Promise<Uint8Array> {
  const { clock } = context;
  using limit = deadline(clock, volumeTimeoutMs, `reading block ${address.name}`, request);
  const { signal } = limit;
  const timers: (() => void)[] = [];
  const failures = new Map<VolumeId, CopysetError>();
  const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
  let race = startReadRace(orderCandidates(candidatesFrom(context, request), context.random));
  let first: FirstRead | undefined;
  let winner: VolumeId | undefined;
  const ask = (id: VolumeId) => {
    const startedMs = clock.monotonicMs();
    const result = askCopy(context, address, { ...request, signal, id });
    first ??= { id, startedMs, result };
    const onBytes = (bytes: Uint8Array) => {
      if (winner !== undefined || signal.aborted) return give(bytes);
      winner = id;
      resolve(bytes);
    };
    result.then(onBytes, (error: CopysetError) => {
      failures.set(id, error);
      dispatch({ kind: 'failed', volume: id });
    });
  };
  const dispatch = (event: ReadEvent) => {
    if (signal.aborted || winner !== undefined) return;
    const step = onReadEvent(race, event);
    race = step.race;
    step.effects.forEach(perform);
  };
  const perform = (effect: ReadEffect) => {
    if (effect.kind === 'give-up') reject(unavailable(address, request.holders, failures));
    else if (effect.kind === 'ask') ask(effect.volume);
    else {
      const hedge = { asked: effect.after, next: race.waiting[0] };
      timers.push(armHedge(context, request, hedge, () => dispatch({ kind: 'hedge-due', after: effect.after })));
    }
  };
  try {
    dispatch({ kind: 'begin' });
    return await raceAbort(promise, signal);
  } catch (error) {
    // The abort may have come after the bytes, but before this function was woken.
    promise.then(give, () => undefined);
    throw error;
  } finally {
    for (const cancel of timers) cancel();
    const isOnlyLoser = winner !== undefined && race.asked.size === 2;
    if (isOnlyLoser && first !== undefined && first.id !== winner && race.asked.has(first.id))
      void timeOvertakenRead(context, first, { limit, bytes: expectedBytes(request) });
    else limit.abort(raceIsOver);
  }
}

/**
 * Lets a read that a hedged request has overtaken run to its end, because an aborted read does not show how slow its
 * disk is. This memory is outside the budget, so it is done only for the last running read of a disk.
 */
async function timeOvertakenRead(
  { registry, clock }: ReadContext,
  { id, startedMs, result }: FirstRead,
  { limit, bytes }: { readonly limit: Deadline; readonly bytes: number | undefined },
): Promise<void> {
  const registered = registry.get(id);
  if (registered?.speed.running.size === 1 && registered.volume?.isInEngine !== true) {
    const { speed } = registered;
    speed.recordUnfinishedRead(bytes, clock.monotonicMs() - startedMs, clock.monotonicMs());
    if (!(await settlesWithin(result, volumeTimeoutMs, { clock })))
      speed.recordRead(bytes, clock.monotonicMs() - startedMs, clock.monotonicMs());
  }
  limit.abort(raceIsOver);
}

type ReadKind = Pick<ReadRequest, 'range' | 'blockBytes' | 'byName'>;

function expectedBytes({ range, blockBytes }: ReadKind): number | undefined {
  return range === undefined ? blockBytes : range.to - range.from;
}

function candidatesFrom({ registry, clock }: ReadContext, request: ReadRequest): Candidate[] {
  const { holders } = request;
  // For a repair, these are all other volumes of the site.
  const lastResort = new Set(request.lastResort);
  const nowMs = clock.monotonicMs();
  return holders.flatMap((id) => {
    const registered = registry.get(id);
    if (registered?.volume === undefined) return [];
    const { speed, volume } = registered;
    const inFlight = speed.running.size;
    const isUnreliable = isAvoided(registered, nowMs);
    // A volume in a storage engine is as far from its owner as from any other node.
    const isOnOtherNode = registered.isOnOtherNode || (registry.nodeOf !== undefined && volume.isInEngine === true);
    const latencyMs = speed.expectedMs(expectedBytes(request), nowMs);
    return { volume: id, isLastResort: lastResort.has(id), isUnreliable, isOnOtherNode, inFlight, latencyMs };
  });
}

/** Whether reads should try other volumes first. `nowMs` is the monotonic time. */
export function isAvoided({ isUnreliable, isOffline, speed }: RegisteredVolume, nowMs: number): boolean {
  const isDueForRetry = !isOffline && nowMs - speed.askedAtMs >= retryUnreliableMs;
  return isUnreliable && !isDueForRetry;
}

type Hedge = { readonly asked: VolumeId; readonly next: VolumeId | undefined };

/** Calls `onDue` when the next volume should be asked too. Returns a function that cancels this. */
export function armHedge(context: ReadContext, request: ReadKind, hedge: Hedge, onDue: () => void): () => void {
  const { clock } = context;
  const [bytes, startedMs] = [expectedBytes(request), clock.monotonicMs()];
  const check = () => {
    const leftMs = startedMs + patienceMs(context, hedge, bytes) - clock.monotonicMs();
    if (leftMs >= 1) cancel = clock.timer(Math.min(leftMs, context.hedge.maxMs), check);
    else onDue();
  };
  let cancel = clock.timer(request.byName === true ? repairHedgeMs : hedgeMs(context, hedge, bytes), check);
  return () => cancel();
}

/**
 * The time that a read gets if it goes to another node, or if the next volume is busy, so that a second read would only
 * join its queue. It grows while the reads from the next volume are slow too.
 */
function patienceMs(
  { registry, clock, hedge }: ReadContext,
  { asked, next }: Hedge,
  bytes: number | undefined,
): number {
  const other = next && registry.get(next)?.speed;
  if (other === undefined || (registry.get(asked)?.isOnOtherNode !== true && other.running.size === 0)) return 0;
  const otherMs = Math.max(other.p95Ms(bytes) ?? hedge.maxMs, other.longestRunningMs(clock.monotonicMs()));
  return remoteHedgeMs(bytes ?? 0, otherMs);
}

/**
 * How long to wait for a volume before sending a hedged request to the next one. The next volume's latency limits the
 * delay, because a volume that stays slow would otherwise make its own slowness look normal.
 */
function hedgeMs({ hedge, registry }: ReadContext, { asked, next }: Hedge, bytes: number | undefined): number {
  const p95MsOf = (id: VolumeId | undefined) => (id && registry.get(id)?.speed.p95Ms(bytes)) ?? hedge.maxMs;
  return Math.max(hedge.minMs, Math.min(hedge.maxMs, p95MsOf(asked), slowFactor * p95MsOf(next)));
}

async function askCopy(
  context: ReadContext,
  address: BlockAddress,
  request: ReadRequest & { readonly id: VolumeId },
): Promise<Uint8Array> {
  const registered = context.registry.get(request.id);
  if (registered?.volume === undefined) throw new CopysetError('volume.gone', `volume ${request.id} is not here`);
  const { clock } = context;
  const startedMs = clock.monotonicMs();
  const read = { startedMs };
  registered.speed.running.add(read);
  registered.speed.askedAtMs = startedMs;
  try {
    const bytes = await readVerified(context, registered.volume, address, request);
    const endedMs = clock.monotonicMs();
    registered.speed.recordRead(expectedBytes(request), endedMs - startedMs, endedMs);
    registered.isUnreliable = false;
    return bytes;
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (error.code === 'request.aborted')
      registered.speed.recordUnfinishedRead(
        expectedBytes(request),
        clock.monotonicMs() - startedMs,
        clock.monotonicMs(),
      );
    report(context, registered, { address, error, owedOn: request.owedOn ?? [] });
    throw error;
  } finally {
    registered.speed.running.delete(read);
  }
}

/**
 * Reads and verifies one copy. Only range reads are recorded as verified. The other reads are for small blocks or for
 * repairs, and their data is never sent directly from a file.
 */
async function readVerified(
  context: ReadContext,
  volume: Volume,
  address: BlockAddress,
  { range, byName = false, asStored = false, prefersPageCache = false, isOnce, signal }: ReadRequest,
): Promise<Uint8Array> {
  const { verified, checksums } = context;
  if (byName) return readWholeBlock(volume, address, { signal });
  if (asStored) return readStored(volume, address, { signal });
  if (range === undefined) return readBlockChunks(volume, address, { signal });
  if (prefersPageCache && (await loadBlockRange(volume, address, range, { signal }))) return leftInPageCache;
  const mark = placeMarker(verified, volume, address);
  const bytes = await (isWhole(range)
    ? readBlockChunks(volume, address, { signal, isOnce })
    : readBlockRange(volume, address, range, { signal, checksums, payloadBytes: range.of }));
  // A wrong fragment can have any size, whatever its checksums say.
  if (address.fragment > 0 && bytes.byteLength !== range.to - range.from) {
    give(bytes);
    volume.reportDamage?.(address);
    throw new CopysetError('block.damaged', `block ${address.name} on volume ${volume.id} has the wrong size`);
  }
  // A read past the page cache says nothing about the pages that `sendfile` would send.
  if (isOnce !== true) mark(range);
  return bytes;
}

/**
 * Whether the range covers the whole block. A whole block takes one read, whereas the first partial range of a block
 * takes three: for the header, the chunks and the checksums.
 */
function isWhole({ from, to, of }: ByteRange): boolean {
  return from === 0 && to === of;
}

type Finding = { readonly address: BlockAddress; readonly error: CopysetError; readonly owedOn: Copyset };

function report(context: ReadContext, registered: RegisteredVolume, { address, error, owedOn }: Finding): void {
  if (error.code === 'request.aborted') return;
  const { id } = registered.entry;
  if (error.code === 'block.damaged' || (error.code === 'block.missing' && owedOn.includes(id)))
    context.onBadCopy(id, address, error);
  else if (error.code !== 'block.missing') {
    registered.isUnreliable = true;
    context.onFailure(id, error);
  }
}

function unavailable(
  address: BlockAddress,
  holders: Copyset,
  failures: ReadonlyMap<VolumeId, CopysetError>,
): CopysetError {
  const reasons = holders.map((id) => `${id}: ${failures.get(id)?.message ?? 'not here'}`).join('; ');
  const errors = [...failures.values()];
  const damaged = holders.filter((id) => failures.get(id)?.code === 'block.damaged');
  const isNewer = errors.length > 0 && errors.every(({ code: each }) => each === 'format.unknown_version');
  const code = isNewer ? 'format.unknown_version' : 'block.unavailable';
  return new CopysetError(code, `no valid copy of block ${address.name} is available (${reasons})`, {
    details: { block: address.name, volumes: [...holders], damaged },
  });
}
