/** Lists and discards the writes that a rejoin or a repair has set aside in this site. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import type {
  UnreplicatedRequest,
  UnreplicatedService,
  UnreplicatedWrite,
} from '../../../contracts/admin/unreplicated-service.ts';
import { protectionOf } from '../../../store/catalog/object-lock.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../../../store/catalog/records/version.ts';
import { type Stored, scanRecords } from '../../../store/catalog/stored.ts';
import { withRetriedReads } from '../../../store/kv/retried-reads.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import { findHoldings, type Holding, removeHeld, removeIfEmpty } from '../protocol/holding-buckets.ts';

type Task = Holding & CallOptions & { readonly context: ObjectContext; readonly prefix: string };

const discardsAtOnce = 32;

export function unreplicatedService(context: ObjectContext): UnreplicatedService {
  return { handleUnreplicated: (request, options = {}) => handleUnreplicated(context, request, options) };
}

async function* handleUnreplicated(
  context: ObjectContext,
  { bucket, prefix = '', action, force = false }: UnreplicatedRequest,
  { signal }: CallOptions,
): AsyncGenerator<UnreplicatedWrite> {
  const holdings = await findHoldings(context.kv, bucket, { signal });
  const tasks = holdings.map((holding) => ({ ...holding, context, prefix, signal }));
  if (action === 'discard' && !force) await refuseToDiscard(tasks);
  for (const task of tasks) yield* { list, discard }[action](task);
}

async function* list(task: Task): AsyncGenerator<UnreplicatedWrite> {
  for await (const { record } of scanHeld(task)) yield { ...describeWrite(task, record), outcome: 'waiting' };
}

async function* discard(task: Task): AsyncGenerator<UnreplicatedWrite> {
  const { context, holder } = task;
  const discardOne = async (held: Stored<VersionRecord>): Promise<UnreplicatedWrite> => {
    const write = describeWrite(task, held.record);
    const protection = protectionOf(held.record.lock, { nowMs: context.stamps.passedMs() });
    if (protection === undefined && (await removeHeld(context, { holder, held }, task)))
      return { ...write, outcome: 'discarded' };
    const reason = protection ? `object lock protects it in s3://${holder.name} with ${protection}` : 'it has changed';
    return { ...write, outcome: 'skipped', reason };
  };
  const page: Stored<VersionRecord>[] = [];
  for await (const held of scanHeld(task))
    if (page.push(held) >= discardsAtOnce) yield* await mapBounded(page.splice(0), discardsAtOnce, discardOne);
  yield* await mapBounded(page, discardsAtOnce, discardOne);
  await removeIfEmpty(context.kv, holder, task);
}

function describeWrite({ holder, original = holder }: Task, write: VersionRecord) {
  const { key, bytes, modifiedAtMs, isDeleteMarker: isDelete } = write;
  return { bucket: original.name, heldIn: holder.name, key, isDelete, bytes, modifiedAtMs };
}

async function refuseToDiscard(tasks: readonly Task[]): Promise<void> {
  const losses: string[] = [];
  for (const task of tasks) {
    let count = 0;
    for await (const _ of scanHeld(task)) count += 1;
    if (count > 0) losses.push(`${counted(count, 'write')} to s3://${(task.original ?? task.holder).name}`);
  }
  if (losses.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `This would destroy the only copy of ${losses.join(', ')}. Clients may have been told that they had succeeded`,
    { details: { hint: 'add --force to accept that loss' } },
  );
}

function scanHeld({ context, holder, prefix, signal }: Task) {
  const kv = withRetriedReads(context.kv, context.clock);
  return scanRecords(kv, versionCodec, versionsIn(holder.id, prefix), { signal });
}
