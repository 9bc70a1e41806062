/**
 * Brings back the writes that a rejoin has set aside from one bucket.
 *
 * 1. The site catches up with the home, and judges the next writes against its own copy of the bucket.
 * 2. The home commits them one after the other, each only if its key is still as this site saw it. It stops at the
 *    first write that it cannot commit.
 * 3. The site catches up again, and only then removes its held copies.
 *
 * A restored version names its original. So after an interruption, the next run recognizes it, and only does step 3.
 */

import { mapBounded } from '../../../../base/async/promises.ts';
import type { UnreplicatedWrite } from '../../../../clients/admin/unreplicated-service.ts';
import { isLastFile } from '../../../../store/catalog/last-files.ts';
import { protectionOf, weakens } from '../../../../store/catalog/object-lock.ts';
import {
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsOf,
} from '../../../../store/catalog/records/version.ts';
import { readRecord, type Stored, scanRecords } from '../../../../store/catalog/stored.ts';
import { withRetriedReads } from '../../../../store/kv/retried-reads.ts';
import { removeHeld } from '../../protocol/holding-buckets.ts';
import type { Restoration } from '../undo/plan-undo.ts';
import { catchUpWithHome, perBatch, sendToHome, type UndoParts } from '../undo/undo-deletes.ts';
import { inOrder } from './in-order.ts';
import { isCopyOf, Judge, type Scope } from './judge.ts';

type Held = Stored<VersionRecord>;
type Planned = { readonly held: Held; readonly restoration: Restoration };
type Outcome = Pick<UnreplicatedWrite, 'outcome' | 'reason'>;

/** A write fails if its key has changed this often between being judged and being committed. */
const maxAttempts = 3;
const removalsAtOnce = 32;

export function describeWrite(bucket: string, write: VersionRecord, outcome: Outcome): UnreplicatedWrite {
  const { key, bytes, modifiedAtMs, isDeleteMarker: isDelete } = write;
  return { bucket, key, isDelete, bytes, modifiedAtMs, ...outcome };
}

/** Says what a restore would do. It calls no other site. */
export async function* previewRestore(scope: Scope): AsyncGenerator<UnreplicatedWrite> {
  const judge = new Judge(scope);
  for await (const name of heldInOrder(scope)) {
    const held = await readHeld(scope, name);
    if (held === undefined) continue;
    const verdict = await judge.judge(held.record, { isDryRun: true });
    if (verdict.kind === 'skip') judge.noteLeftOut(held.record);
    else judge.noteRestored(held.record, { hasMore: await hasLaterWrite(scope, held) });
    const outcome: Outcome =
      verdict.kind === 'skip' ? { outcome: 'skipped', reason: verdict.reason } : { outcome: 'waiting' };
    yield describeWrite(scope.original.name, held.record, outcome);
  }
}

export class Restore {
  readonly #parts: UndoParts;
  readonly #scope: Scope;
  readonly #judge: Judge;
  /** The next writes, oldest first. */
  readonly #queue: VersionName[] = [];
  /** How often the first write of the queue has been sent in vain. */
  #attempts = 0;

  constructor(parts: UndoParts, scope: Scope) {
    this.#parts = parts;
    this.#scope = scope;
    this.#judge = new Judge(scope);
  }

  async *run(): AsyncGenerator<UnreplicatedWrite> {
    const scope = this.#scope;
    for await (const name of heldInOrder(scope)) {
      this.#queue.push(name);
      while (this.#queue.length >= perBatch.versions) yield* await this.#step();
    }
    while (this.#queue.length > 0) yield* await this.#step();
  }

  /** Sends the writes at the head of the queue to the home, or finishes the first one if it needs no call. */
  async #step(): Promise<UnreplicatedWrite[]> {
    const batch: Planned[] = [];
    let recordBytes = 0;
    let contentBytes = 0;
    for (const name of this.#queue) {
      // The next write of a key can be judged only when the previous one is in the bucket.
      if (batch.some(({ held }) => held.record.key === name.key)) break;
      const held = await readHeld(this.#scope, name);
      const verdict = held && (await this.#judge.judge(held.record));
      if (held === undefined || verdict?.kind !== 'restore') {
        if (batch.length > 0) break;
        this.#advance(1);
        if (held === undefined) return [];
        if (verdict?.kind === 'skip') return [this.#leaveOut(held, { outcome: 'skipped', reason: verdict.reason })];
        return [await this.#finish(held)];
      }
      batch.push({ held, restoration: verdict.restoration });
      recordBytes += held.value.byteLength;
      contentBytes += held.record.bytes;
      if (recordBytes >= perBatch.recordBytes || contentBytes >= perBatch.contentBytes) break;
    }
    return await this.#send(batch);
  }

  async #send(batch: readonly Planned[]): Promise<UnreplicatedWrite[]> {
    const { original } = this.#scope;
    const options = { signal: this.#scope.signal };
    const restorations = batch.map(({ restoration }) => restoration);
    const results = await sendToHome(this.#parts, original, { restorations, isInOrder: true }, options);
    await catchUpWithHome(this.#parts, original.name, options);
    const restored = batch.filter((_, at) => results[at]?.outcome === 'restored');
    const finished = await mapBounded(restored, removalsAtOnce, ({ held }) => this.#finish(held));
    this.#advance(restored.length);
    const next = batch[restored.length];
    const result = results[restored.length];
    if (next === undefined || (result?.outcome === 'changed' && ++this.#attempts < maxAttempts)) return finished;
    this.#advance(1);
    const reason = result?.reason ?? 'its key or its bucket keeps changing';
    return [...finished, this.#leaveOut(next.held, { outcome: 'failed', reason })];
  }

  #advance(count: number): void {
    this.#queue.splice(0, count);
    if (count > 0) this.#attempts = 0;
  }

  #leaveOut({ record }: Held, outcome: Outcome): UnreplicatedWrite {
    this.#judge.noteLeftOut(record);
    return describeWrite(this.#scope.original.name, record, outcome);
  }

  /** Removes the held copy of a write that the bucket has now. */
  async #finish(held: Held): Promise<UnreplicatedWrite> {
    const scope = this.#scope;
    const { record } = held;
    this.#judge.noteRestored(record, { hasMore: await hasLaterWrite(scope, held) });
    const removal = { holder: scope.holder, held, cause: 'cleanUp' } as const;
    const isGone = (await isLockKept(scope, record)) && (await removeHeld(scope.context, removal, scope));
    const reason = 'it was restored, but its lock has changed since, so its copy stays set aside';
    return describeWrite(scope.original.name, record, isGone ? { outcome: 'restored' } : { outcome: 'failed', reason });
  }
}

function heldInOrder(scope: Scope): AsyncGenerator<VersionName> {
  return inOrder(withRetriedReads(scope.context.kv, scope.context.clock), scope.holder, {
    ...scope,
    isLastFile: (key) => isLastFile(scope.original, key),
  });
}

function readHeld(scope: Scope, name: VersionName): Promise<Held | undefined> {
  return readRecord(scope.context.kv, versionCodec, versionKey(scope.holder.id, name), scope);
}

async function hasLaterWrite(scope: Scope, { key, record }: Held): Promise<boolean> {
  const newer = { from: versionsOf(scope.holder.id, record.key).from, to: key, limit: 1 };
  return (await scope.context.kv.range(newer, scope)).entries.length > 0;
}

/** A locked write may be removed only if this site has its restored version, with a lock that is at least as strong. */
async function isLockKept(scope: Scope, write: VersionRecord): Promise<boolean> {
  const { kv, stamps } = scope.context;
  const nowMs = stamps.passedMs();
  if (protectionOf(write.lock, { nowMs }) === undefined) return true;
  for await (const { record } of scanRecords(kv, versionCodec, versionsOf(scope.original.id, write.key), scope))
    if (isCopyOf(record, write) && !weakens(write.lock, record.lock, nowMs)) return true;
  return false;
}
