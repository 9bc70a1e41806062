/** Lists, restores and discards the writes that a rejoin or a repair has set aside in this site. */

import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { counted } from '../../../../base/counted.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import type {
  UnreplicatedRequest,
  UnreplicatedService,
  UnreplicatedWrite,
} from '../../../../clients/admin/unreplicated-service.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { protectionOf } from '../../../../store/catalog/object-lock.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../../../../store/catalog/records/version.ts';
import { mayLackVersions } from '../../../../store/catalog/replicated.ts';
import { type Stored, scanRecords } from '../../../../store/catalog/stored.ts';
import { withRetriedReads } from '../../../../store/kv/retried-reads.ts';
import { findHoldings, type Holding, removeHeld, removeIfEmpty } from '../../protocol/holding-buckets.ts';
import { catchUpWithHome, type UndoParts } from '../undo/undo-deletes.ts';
import { describeWrite, previewRestore, Restore } from './restore.ts';

type Task = Holding & CallOptions & { readonly parts: UndoParts; readonly prefix: string; readonly force: boolean };

const discardsAtOnce = 32;

export function unreplicatedService(parts: UndoParts): UnreplicatedService {
  return { handleUnreplicated: (request, options = {}) => handleUnreplicated(parts, request, options) };
}

async function* handleUnreplicated(
  parts: UndoParts,
  { bucket, prefix = '', action, force = false }: UnreplicatedRequest,
  { signal }: CallOptions,
): AsyncGenerator<UnreplicatedWrite> {
  const { kv } = parts.context;
  const holdings = await findHoldings(kv, bucket, { signal });
  const tasks = holdings.map((holding) => ({ ...holding, parts, prefix, force, signal }));
  if (action === 'discard' && !force) await refuseToDiscard(tasks);
  const failures: CopysetError[] = [];
  for (const task of tasks) {
    try {
      yield* { list, restore, discard }[action](task);
      if (action !== 'list') await removeIfEmpty(kv, task.holder, task);
    } catch (error) {
      throwIfAborted(signal);
      throwIfBug(error);
      failures.push(toCopysetError(error));
    }
  }
  const [first] = failures;
  if (first === undefined) return;
  const more = failures.length === 1 ? '' : `. ${counted(failures.length - 1, 'other bucket')} failed, too`;
  throw new CopysetError(first.code, first.message + more, { cause: first, details: first.details });
}

async function* list(task: Task): AsyncGenerator<UnreplicatedWrite> {
  const { original, parts } = task;
  yield* original === undefined ? skipAll(task) : previewRestore({ ...task, original, context: parts.context });
}

async function* restore(task: Task): AsyncGenerator<UnreplicatedWrite> {
  const { parts, holder, prefix, signal } = task;
  const { context } = parts;
  if (task.original === undefined) return yield* skipAll(task);
  if ((await context.kv.range({ ...versionsIn(holder.id, prefix), limit: 1 }, task)).entries.length === 0) return;
  const { id, name } = task.original;
  // A running rejoin has set aside only some of the writes, in the order of their keys. Restoring those alone could
  // bring back a checkpoint's last file without the others.
  if (mayLackVersions(task.original)) {
    const advice = 'Run the command again when `copyset status` shows that it is in sync';
    throw new CopysetError('precondition_failed', `This site's copy of bucket ${name} is not complete. ${advice}`);
  }
  await catchUpWithHome(parts, name, { signal });
  const { record: original } = await findBucket(context.kv, name, task);
  if (original.id !== id) throw new CopysetError('not_found', `bucket ${name} was deleted`);
  yield* new Restore(parts, { ...task, original, context }).run();
}

async function* skipAll(task: Task): AsyncGenerator<UnreplicatedWrite> {
  const reason = 'this site no longer has its bucket, or cannot tell which one it is; `copyset cp` can read it';
  for await (const { record } of scanHeld(task))
    yield describeWrite(task.holder.name, record, { outcome: 'skipped', reason });
}

async function* discard(task: Task): AsyncGenerator<UnreplicatedWrite> {
  const { parts, holder, original = holder } = task;
  const { context } = parts;
  const discardOne = async (held: Stored<VersionRecord>) => {
    const protection = protectionOf(held.record.lock, { nowMs: context.stamps.passedMs() });
    const isGone = protection === undefined && (await removeHeld(context, { holder, held, cause: 'discard' }, task));
    const reason = protection ? `object lock protects it in s3://${holder.name} with ${protection}` : 'it has changed';
    return describeWrite(
      original.name,
      held.record,
      isGone ? { outcome: 'discarded' } : { outcome: 'skipped', reason },
    );
  };
  const page: Stored<VersionRecord>[] = [];
  for await (const held of scanHeld(task))
    if (page.push(held) >= discardsAtOnce) yield* await mapBounded(page.splice(0), discardsAtOnce, discardOne);
  yield* await mapBounded(page, discardsAtOnce, discardOne);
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

function scanHeld({ parts, holder, prefix, signal }: Task) {
  const kv = withRetriedReads(parts.context.kv, parts.context.clock);
  return scanRecords(kv, versionCodec, versionsIn(holder.id, prefix), { signal });
}
