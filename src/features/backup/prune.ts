/**
 * Deletes the snapshots of the store's series that the retention does not keep, and the data that no snapshot of any
 * series needs. sweep.ts explains why that is safe beside the jobs of other stores.
 *
 * 1. It finds the files that the remaining snapshots need. If it cannot read some of them, it deletes nothing, and
 *    names them all. The operator can give them up with `copyset backup rm`.
 * 2. It deletes the intents that have ended, and then the expired snapshots.
 * 3. It deletes the segments and packs that are not needed. That frees space in a full repository without writing much.
 * 4. It copies the needed blocks out of packs that are mostly garbage, and deletes those.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { counted } from '../../base/text/counted.ts';
import { dayMs } from '../../base/units.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import { requireRepository } from './identity.ts';
import { removeEndedIntents } from './intents.ts';
import { NeededFiles } from './needed-files.ts';
import { removalCommand } from './remove-snapshots.ts';
import type { Pack } from './repository/block-index.ts';
import { idOfDocument } from './repository/documents.ts';
import type { Repository, WorkOptions } from './repository.ts';
import { chooseKept, printRetention, type Retention } from './retention.ts';
import {
  forgetSnapshots,
  isActive,
  noteSnapshots,
  otherSeries,
  presentSnapshots,
  type SeriesSummary,
  type StoreView,
  viewOfMachines,
} from './series.ts';
import { printTime, type Snapshot, shortId } from './snapshot.ts';
import { overtaken, Sweep } from './sweep.ts';
import { noteDamage } from './verify.ts';
import { type Source, takeWriteAccess, type WriteAccess } from './write-access.ts';

export type PruneOptions = WorkOptions & {
  readonly keep: Retention;
  readonly nowMs: number;
  readonly dryRun?: boolean | undefined;
  /**
   * Writes nothing to the repository, so it works over a quota, and gives up damaged retired lists and a missing last
   * snapshot. No other store may be using the repository.
   */
  readonly force?: boolean | undefined;
  /**
   * Does nothing while another series is active, or the retention is new. The other store's backups would fail, and an
   * exact clone with a shorter retention would expire the history of its original before that has begun a new series.
   */
  readonly isScheduled?: boolean | undefined;
  /** The file with the repository's key, for the advice in errors. */
  readonly keyFile?: string | undefined;
};

export type PruneResult = {
  readonly removed: readonly Snapshot[];
  /** The size of the garbage in the deleted packs. */
  readonly freedBytes: number;
  readonly otherSeries: readonly SeriesSummary[];
  /** The keys that the remaining snapshots need. Undefined if a scheduled pruning has done nothing. */
  readonly neededKeys?: readonly string[];
};

/** A pack is rewritten if less than this share of its blocks' bytes is needed. */
const minNeededShare = 0.5;
/** Step 4 deletes in between, which limits the additional space that it needs. Each time, it lists all packs again. */
const repacking = { minPacksPerStep: 32, maxSteps: 64 };

/** Rejects with `format.damaged` in step 1, and with `conflict` if another job gets in its way. */
export async function prune(repository: Repository, source: Source, options: PruneOptions): Promise<PruneResult> {
  const { nowMs, force } = options;
  const { packs, index, retired, documents } = repository;
  const call = { signal: options.signal };
  const access = options.dryRun ? undefined : await takeWriteAccess(repository, source, call);
  const view = access ?? (await inspect(repository, source, call));
  const others = otherSeries(view);
  if (options.isScheduled && (others.some((each) => isActive(each, nowMs)) || hasNewRetention(view, options)))
    return { removed: [], freedBytes: 0, otherSeries: others };
  await packs.refresh(call);
  if (!force) repository.requireIntactLists();
  if (!force) requireOwnSnapshots(repository, view, options);
  const hadSamePacks = packs.stillHas(view.record.packs) && retired.damaged.length === 0;
  const removed = await findExpired(view, source, options);
  using needed = new NeededFiles(repository);
  const remaining = view.snapshots.filter((snapshot) => !removed.has(snapshot));
  const broken = await needed.mark(remaining, call);
  await index.verify(() => repository.pause(call));
  if (broken.length + view.damaged.length > 0) await refuse(repository, source, { view, broken, needed }, options);
  // Only a snapshot of today's format keeps earlier releases out, and they would not find the blocks that were moved.
  const repacks = !force && remaining.some(({ formerLevel }) => formerLevel === undefined);
  const { unneeded, sparse } = choosePacks(repository, needed, repacks);
  const result = { removed: [...removed], otherSeries: others, neededKeys: needed.keys.list };
  const garbageIn = (sum: number, pack: Pack) => sum + pack.bytes - needed.bytesIn(pack);
  if (access === undefined) return { ...result, freedBytes: [...unneeded, ...sparse].reduce(garbageIn, 0) };

  await expire(repository, source, { access, removed }, options);
  for (const name of retired.damaged) await documents.delete(name, call);
  const copies = await documents.list('catalog', call);
  const segments = new Set(copies.keys().map(idOfDocument)).difference(needed.segments);
  // A pack without a readable index is useless. It is deleted once a drill has found it.
  const useless = [...packs.unreadable.keys()].filter((id) => retired.has(id));
  const sweep = new Sweep(repository, access, needed, options);
  await sweep.remove([...unneeded.map(({ id }) => id), ...useless, ...segments], segments);
  const packsPerStep = Math.max(repacking.minPacksPerStep, Math.ceil(index.packs.length / repacking.maxSteps));
  for (let at = 0; at < sparse.length; at += packsPerStep) {
    await sweep.repack(sparse.slice(at, at + packsPerStep));
    options.onProgress?.({ done: Math.min(sparse.length, at + packsPerStep), total: sparse.length });
  }
  await sweep.finish();
  const kept = access.own.filter((snapshot) => !removed.has(snapshot));
  if (!force) await repository.completeCopies(kept, copies, call);
  // The next backup can be an increment if only this job has changed the packs.
  if (hadSamePacks && !sweep.isDisturbed) await access.commit({ ...access.record, packs: packs.digest() });
  if (unneeded.length + sparse.length > 0) await index.compact(() => repository.pause(call));
  return { ...result, freedBytes: sweep.freedBytes };
}

async function inspect(repository: Repository, source: Source, call: CallOptions): Promise<StoreView> {
  const view = await viewOfMachines(repository, source, call);
  if (view.record.id !== undefined) await requireRepository(repository, view.record.id, call);
  return view;
}

/**
 * A missing snapshot may come back, but until then its data looks like garbage. So the schedule does not prune, because
 * only the operator knows whether `backup rm` has removed it. Without the last snapshot, the operator needs `--force`.
 */
export function requireOwnSnapshots(
  repository: Repository,
  view: StoreView,
  { isScheduled }: Pick<PruneOptions, 'isScheduled'>,
): void {
  const { record, noted } = view;
  const { url } = repository.files;
  const refusal = (what: string, hint: string, command: string) =>
    new CopysetError('precondition_failed', `Nothing was pruned, because ${url} lacks ${what}`, {
      details: { hint, commands: [command] },
    });
  const present = presentSnapshots(view);
  if (record.snapshot !== undefined && !present.has(record.snapshot)) {
    const hint =
      'bring its files back, or run `copyset backup create`. If you have removed it to free space, add --force';
    throw refusal(`this store's last snapshot, ${shortId(record.snapshot)}`, hint, 'copyset backup create');
  }
  if (!isScheduled) return;
  const missing = [...noted].filter(([id, isKept]) => isKept && !present.has(id));
  if (missing[0] === undefined) return;
  const example = shortId(missing[0][0]);
  const what = `${counted(missing.length, 'snapshot')} that this store has not expired, such as ${example}`;
  const hint =
    'unless you have removed them, find out what deletes files there, and bring them back. `copyset backup prune` ' +
    'gives up their data';
  throw refusal(what, hint, 'copyset backup prune');
}

function hasNewRetention({ own }: StoreView, { keep, nowMs }: PruneOptions): boolean {
  const current = printRetention(keep);
  const changedAfter = own.findLastIndex(({ retention = current }) => retention !== current);
  return changedAfter >= 0 && nowMs - (own[changedAfter + 1]?.atMs ?? nowMs) < dayMs;
}

async function findExpired({ own, record }: StoreView, { kv }: Source, { keep, nowMs, signal }: PruneOptions) {
  const kept = chooseKept(own, keep, nowMs);
  // An interrupted restore can continue only with the snapshot with which it began.
  const inUse = new Set((await listBuckets(kv, { signal })).map(({ restore }) => restore?.snapshot));
  // After a crash, the last snapshot that the catalog knows need not be the newest. The nodes would miss it.
  inUse.add(record.snapshot);
  return new Set(own.filter((snapshot) => !kept.has(snapshot) && !inUse.has(snapshot.id)));
}

function choosePacks({ index, retired }: Repository, needed: NeededFiles, repacks: boolean) {
  const isSparse = (pack: Pack) =>
    retired.has(pack.id) || needed.bytesIn(pack) < minNeededShare * (pack.bytes - 2 * pack.start);
  return {
    unneeded: index.packs.filter((pack) => needed.bytesIn(pack) === 0),
    sparse: repacks ? index.packs.filter((pack) => needed.bytesIn(pack) > 0 && isSparse(pack)) : [],
  };
}

/** Step 2. */
async function expire(
  repository: Repository,
  { kv }: Source,
  { access, removed }: { readonly access: WriteAccess; readonly removed: ReadonlySet<Snapshot> },
  { nowMs, signal }: PruneOptions,
): Promise<void> {
  const call = { signal };
  const published = new Set(access.snapshots.map(({ id }) => id));
  await access.commit();
  const pending = await removeEndedIntents(repository, { published, nowMs }, call);
  const gone: string[] = [];
  // A paused backup may have written its snapshot since the listing, and another pruning may have removed its intent.
  for (const id of new Set(access.noted.keys()).difference(published.union(pending)))
    if ((await repository.documents.read(`snapshots/${id}`, call)).isMissing) gone.push(id);
  await forgetSnapshots(repository, kv, gone, call);
  // These notes stay until a later pruning finds the snapshots gone. One that returned would look like a clone's.
  const expired = [...removed].map(({ id }) => id);
  await noteSnapshots(repository, kv, expired, call);
  for (const id of expired) await repository.documents.delete(`snapshots/${id}`, call);
}

/** The error is stored in the catalog, so its command names a limited number of snapshots. */
const maxNamedSnapshots = 200;

/** `broken` are the snapshots whose own files are intact, but whose segments or manifests are not. */
type Findings = { readonly view: StoreView; readonly broken: readonly Snapshot[]; readonly needed: NeededFiles };

async function refuse(repository: Repository, source: Source, found: Findings, options: PruneOptions): Promise<never> {
  const { view, broken, needed } = found;
  const call = { signal: options.signal };
  // A snapshot also looks broken while another pruning moves or expires it, and must not be given up then.
  const existing = new Set(
    (await repository.snapshots({ ...call, expected: view.noted.keys() })).snapshots.map(({ id }) => id),
  );
  if ((await repository.packs.refresh(call)) || broken.some(({ id }) => !existing.has(id))) throw overtaken(repository);
  const damagedFiles = [...needed.damagedPacks].map((id) => repository.packs.nameOf(id));
  if (!options.dryRun && !options.force && damagedFiles.length > 0)
    await noteDamage(repository, source, damagedFiles, call);
  const ids = [...broken.map(({ id }) => id), ...view.damaged.map(idOfDocument)];
  const [first, last] = [broken[0], broken.at(-1)].map((each) => each && printTime(each.atMs));
  const when = first === undefined ? '' : first === last ? ` (of ${first})` : ` (from ${first} to ${last})`;
  const problem = `Nothing was pruned, because ${counted(ids.length, 'snapshot is', 'snapshots are')} damaged${when}`;
  const { url, fullUrl = url } = repository.files;
  const command = removalCommand(fullUrl, [ids.slice(0, maxNamedSnapshots).map(shortId).join()], options.keyFile);
  const hint = `bring back the lost files, or give up whatever can still be restored from there with \`${command}\``;
  throw new CopysetError('format.damaged', problem, { details: { hint, commands: [command] } });
}
