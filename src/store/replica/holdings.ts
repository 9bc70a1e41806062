/** Finds out which copies and fragments exist now, so that core/may-fail.ts can say what may fail. */
import type { CallOptions } from '../../base/async/abort.ts';
import { successor } from '../../base/bytes.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { allVolumePositions, isDistrusted, volumePositionCodec } from '../catalog/records/volume-position.ts';
import { allRepairs, mayBeGarbage } from '../catalog/repair-queue.ts';
import { scanPages, scanRecords } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { withRetriedReads } from '../kv/retried-reads.ts';
import type { ClassLayout } from '../layout/layout.ts';
import type { Gap, Holdings } from './core/may-fail.ts';
import { maxShortQueue, type QueueGroup, QueueTally, type QueueView } from './queue-summary.ts';
import type { ReplicaState } from './readability.ts';

type QueueReader = (context: ReplicaState['repair'], call: CallOptions) => Promise<Omit<QueueView, 'isExact'>>;

/** Returns the exact holdings of all classes, including those that no bucket uses. This may read the whole queue. */
export function readHoldings(state: ReplicaState, call: CallOptions): Promise<Holdings> {
  return holdingsWith(readQueue, state, call);
}

/** Works like `readHoldings` at a limited cost. With a long queue, the result may promise less than is true. */
export function summarizeHoldings(state: ReplicaState, call: CallOptions): Promise<Holdings> {
  return holdingsWith(summarizeQueue, state, call);
}

async function holdingsWith(reader: QueueReader, state: ReplicaState, call: CallOptions): Promise<Holdings> {
  const { registry, layouts, repair } = state;
  // The queue is read after these two, because a comparison or a move adds its findings there before it ends.
  const distrusted = await readDistrusted(repair.kv, call);
  const current = await layouts.refreshAll(call);
  const { groups, backlog } = await reader(repair, call);
  const queued = byClass(groups);
  // A volume may have been restored from an old copy while the queue was read.
  const uncompared = distrusted.union(await readDistrusted(repair.kv, call));
  const holding = registry.holding().map(({ entry }) => entry.id);
  const trusted = new Set(holding.filter((id) => registry.isAvailable(id) && !uncompared.has(id)));
  return { volumes: registry.all().map(({ entry }) => entry), layouts: current, queued, trusted, backlog };
}

/** Returns the volumes that may lack more blocks than the repair queue says. */
export async function readDistrusted(kv: Kv, call: CallOptions): Promise<Set<VolumeId>> {
  const distrusted = new Set<VolumeId>();
  for await (const { record } of scanRecords(kv, volumePositionCodec, allVolumePositions, call))
    if (isDistrusted(record)) distrusted.add(record.volume);
  return distrusted;
}

/** Updates the holdings with the volumes and layouts that a commit expects, so that it sees concurrent changes. */
export function atCommit(
  holdings: Holdings,
  volumes: readonly VolumeEntry[],
  layouts: readonly ClassLayout[],
): Holdings {
  const holding = volumes.flatMap(({ id, state }) => (state === 'active' || state === 'draining' ? id : []));
  return { ...holdings, volumes, layouts, trusted: holdings.trusted.intersection(new Set(holding)) };
}

/** A sample would not do, because one block that was written while a node was down decides whether another may stop. */
const readQueue: QueueReader = async ({ kv, clock, queue }, call) => {
  const { entries, more } = await kv.range({ ...allRepairs, limit: maxShortQueue }, call);
  const tally = new QueueTally().addPage(entries);
  const last = entries.at(-1);
  if (more && last !== undefined) {
    const summary = await queue.read(call);
    if (summary.isExact) return summary;
    const rest = { ...allRepairs, from: successor(last.key) };
    for await (const page of scanPages(withRetriedReads(kv, clock), rest, call)) tally.addPage(page);
  }
  return { groups: [...tally.groups.values()] };
};

const summarizeQueue: QueueReader = async ({ kv, queue }, call) => {
  const { entries, more } = await kv.range({ ...allRepairs, limit: maxShortQueue }, call);
  return more ? await queue.read(call) : { groups: [...new QueueTally().addPage(entries).groups.values()] };
};

function byClass(groups: readonly QueueGroup[]): Holdings['queued'] {
  const found = new Map<ClassId, { blocks: number; gaps: Gap[] }>();
  // The search for lost objects reports a block that cannot be decoded, if an object refers to it.
  for (const { classId, partition, volumes, blocks } of groups.filter((group) => !mayBeGarbage(group))) {
    const ofClass = found.getOrInsertComputed(classId, () => ({ blocks: 0, gaps: [] }));
    ofClass.blocks += blocks;
    ofClass.gaps.push({ partition, lacking: volumes });
  }
  return found;
}
