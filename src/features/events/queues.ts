/**
 * Keeps the queues of events within their limits. Writes never look at a queue, so a dead webhook cannot slow them.
 * Instead, a job counts each queue and drops the oldest events of the teams that have the most. It records the loss
 * before it deletes them, so the number of dropped events can be too high after a crash, but never too low.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { compareBytes, equalBytes, successor } from '../../base/bytes.ts';
import { runForTeam } from '../../base/teams/current-team.ts';
import { dayMs } from '../../base/units.ts';
import { allEvents, type EventRecord, eventCodec, eventsFor, eventsOfTeam } from '../../store/catalog/records/event.ts';
import {
  asRead,
  collectRecords,
  firstRecord,
  namesIn,
  readRecord,
  transact,
  unchanged,
} from '../../store/catalog/stored.ts';
import type { Entry, Kv } from '../../store/kv/kv.ts';
import { timeOf } from './message.ts';
import { allEventQueues, type EventQueueRecord, eventQueueCodec, eventQueueKey } from './queue-record.ts';

/** An event is dropped when it has waited this long. */
const maxWaitMs = 7 * dayMs;
/** Dropped events count as a problem for this long. */
const droppedWarningMs = dayMs;

const pageSize = 1000;
const deletesPerCommit = 64;

export type QueueRules = {
  readonly kv: Kv;
  readonly webhook: string;
  readonly isConfigured: boolean;
  readonly error: string | undefined;
  readonly maxWaiting: number;
  /** The space that this queue may take in the catalog. */
  readonly maxBytes: number;
  readonly nowMs: number;
};

/** Returns the webhooks that have waiting events or a record. A bucket may name one that this site does not know. */
export async function findQueues(kv: Kv, options: CallOptions): Promise<string[]> {
  const names = (await collectRecords(kv, eventQueueCodec, allEventQueues, options)).map(({ webhook }) => webhook);
  return [...new Set([...names, ...(await namesIn(kv, allEvents, options))])];
}

export async function oldestEvent(kv: Kv, webhook: string, options: CallOptions): Promise<EventRecord | undefined> {
  let oldest: EventRecord | undefined;
  for (const team of await namesIn(kv, eventsFor(webhook), options)) {
    const first = (await firstRecord(kv, eventCodec, eventsOfTeam({ webhook, team }), options))?.record;
    if (first !== undefined && (oldest === undefined || first.sequence < oldest.sequence)) oldest = first;
  }
  return oldest;
}

/** Counts a queue, drops what exceeds its limits, and updates its record. Resolves with the number dropped. */
export async function trimQueue(rules: QueueRules, options: CallOptions): Promise<number> {
  const { kv, webhook, error, nowMs } = rules;
  const backlogs: Backlog[] = [];
  for (const team of await namesIn(kv, eventsFor(webhook), options))
    backlogs.push(await runForTeam(team, () => countBacklog(rules, team, options)));
  const counts = backlogs.map(({ count }) => count);
  const sizes = backlogs.map(({ bytes }) => bytes);
  const share = { ...rules, maxWaiting: shareOf(rules.maxWaiting, counts), maxBytes: shareOf(rules.maxBytes, sizes) };
  let dropped = 0;
  for (const backlog of backlogs) dropped += await runForTeam(backlog.team, () => trimBacklog(share, backlog, options));
  const waiting = Math.max(0, counts.reduce((sum, count) => sum + count, 0) - dropped);
  const key = eventQueueKey(webhook);
  const stored = await readRecord(kv, eventQueueCodec, key, options);
  const value = eventQueueCodec.encode({ ...stored?.record, webhook, waiting, error });
  if (!rules.isConfigured && waiting === 0 && !hasDroppedLately(stored?.record, nowMs)) {
    if (stored !== undefined) await kv.commit({ expect: [unchanged(stored)], delete: [key] }, options);
  } else if (stored === undefined || !equalBytes(stored.value, value))
    await kv.commit({ expect: [asRead(key, stored)], put: [{ key, value }], isEssential: true }, options);
  return dropped;
}

export function hasDroppedLately(queue: Pick<EventQueueRecord, 'droppedAtMs'> | undefined, nowMs: number): boolean {
  return queue?.droppedAtMs !== undefined && nowMs - queue.droppedAtMs < droppedWarningMs;
}

/** Returns the most that a team may keep. What small teams do not need is divided between the larger ones. */
function shareOf(limit: number, amounts: readonly number[]): number {
  let left = limit;
  for (const [at, amount] of amounts.toSorted((one, other) => one - other).entries()) {
    const share = Math.floor(left / (amounts.length - at));
    if (amount > share) return share;
    left -= amount;
  }
  return limit;
}

/** The waiting events of one team. */
type Backlog = Awaited<ReturnType<typeof countBacklog>>;

async function countBacklog(rules: QueueRules, team: string, options: CallOptions) {
  const starts: { readonly from: Uint8Array; readonly index: number }[] = [];
  let count = 0;
  let bytes = 0;
  for await (const page of pagesOf(rules, team, options)) {
    starts.push({ from: Uint8Array.from(page[0]?.key ?? []), index: count });
    count += page.length;
    for (const { key, value } of page) bytes += key.byteLength + value.byteLength;
  }
  return { team, starts, count, bytes };
}

async function trimBacklog(rules: QueueRules, backlog: Backlog, options: CallOptions): Promise<number> {
  const lastExcess = await findLastExcess(rules, backlog, options);
  const isDropped = (entry: Entry) =>
    (lastExcess !== undefined && compareBytes(entry.key, lastExcess) <= 0) ||
    timeOfEntry(entry) < rules.nowMs - maxWaitMs;
  let dropped = 0;
  for await (const page of pagesOf(rules, backlog.team, options)) {
    const firstKept = page.findIndex((entry) => !isDropped(entry));
    const old = firstKept < 0 ? page : page.slice(0, firstKept);
    if (old.length > 0) await drop(rules, old, options);
    dropped += old.length;
    if (old.length < page.length) break;
  }
  return dropped;
}

/**
 * Returns the key of the newest event that exceeds the limit. The excess is named by a key and not by a number, because
 * the oldest events may be delivered while the others are counted.
 */
async function findLastExcess(rules: QueueRules, { team, starts, count, bytes }: Backlog, options: CallOptions) {
  // This assumes events of equal size. If the newer ones are larger, the next round drops more.
  const fitting = bytes <= rules.maxBytes ? count : Math.floor((count * rules.maxBytes) / bytes);
  const last = count - Math.min(fitting, rules.maxWaiting) - 1;
  const { from, index = 0 } = starts.findLast((start) => start.index <= last) ?? {};
  if (from === undefined) return undefined;
  const query = { from, to: eventsOfTeam({ ...rules, team }).to, limit: last - index + 1 };
  const { entries } = await rules.kv.range(query, options);
  // If the page has lost its beginning, the queue is getting shorter, and the next round decides.
  const isIntact = entries[0] !== undefined && equalBytes(entries[0].key, from);
  return isIntact ? entries.at(-1)?.key : undefined;
}

async function drop({ kv, webhook, nowMs }: QueueRules, events: readonly Entry[], options: CallOptions) {
  const key = eventQueueKey(webhook);
  const times = events.map(timeOfEntry);
  const recordLoss = async () => {
    const stored = await readRecord(kv, eventQueueCodec, key, options);
    const before = stored?.record ?? { webhook, waiting: 0 };
    const gap = hasDroppedLately(before, nowMs) ? [before.gapFromMs ?? 0, before.gapToMs ?? 0, ...times] : times;
    const loss = { droppedAtMs: nowMs, gapFromMs: Math.min(...gap), gapToMs: Math.max(...gap) };
    const value = eventQueueCodec.encode({ ...before, ...loss, dropped: (before.dropped ?? 0) + events.length });
    return { commit: { expect: [asRead(key, stored)], put: [{ key, value }], isEssential: true }, value };
  };
  await transact(kv, recordLoss, options);
  const commits = Map.groupBy(events, (_, at) => Math.floor(at / deletesPerCommit));
  await allDone([...commits.values()].map((some) => kv.commit({ delete: some.map((each) => each.key) }, options)));
}

async function* pagesOf(
  { kv, webhook }: QueueRules,
  team: string,
  options: CallOptions,
): AsyncGenerator<readonly Entry[]> {
  for (let { from, to } = eventsOfTeam({ webhook, team }); ;) {
    const { entries, more } = await kv.range({ from, to, limit: pageSize }, options);
    const last = entries.at(-1);
    if (last !== undefined) yield entries;
    if (last === undefined || !more) return;
    from = successor(last.key);
  }
}

function timeOfEntry({ value }: Entry): number {
  return timeOf(eventCodec.decode(value));
}
