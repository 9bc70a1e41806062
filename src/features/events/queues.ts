/**
 * Keeps the queues of events within their limits. Writes never look at a queue, so a dead webhook cannot slow them.
 * Instead, a job counts each queue and drops its oldest events. It records the loss before it deletes them, so the
 * number of dropped events can be too high after a crash, but never too low.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { compareBytes, equalBytes, successor } from '../../base/bytes.ts';
import { dayMs } from '../../base/units.ts';
import {
  allEventQueues,
  allEvents,
  type EventQueueRecord,
  eventCodec,
  eventQueueCodec,
  eventQueueKey,
  eventsFor,
  webhookOfEvent,
} from '../../store/catalog/records/event.ts';
import { asRead, collectRecords, readRecord, transact, unchanged } from '../../store/catalog/stored.ts';
import type { Entry, Kv } from '../../store/kv/kv.ts';
import { timeOf } from './message.ts';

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
  for (let { from } = allEvents; ; ) {
    const [first] = (await kv.range({ from, to: allEvents.to, limit: 1 }, options)).entries;
    if (first === undefined) return [...new Set(names)];
    names.push(webhookOfEvent(first.key));
    from = eventsFor(webhookOfEvent(first.key)).to;
  }
}

/** Counts a queue, drops what exceeds its limits, and updates its record. Resolves with the number dropped. */
export async function trimQueue(rules: QueueRules, options: CallOptions): Promise<number> {
  const { kv, webhook, error, nowMs } = rules;
  const { count, lastExcess } = await countQueue(rules, options);
  const isDropped = (entry: Entry) =>
    (lastExcess !== undefined && compareBytes(entry.key, lastExcess) <= 0) || timeOfEntry(entry) < nowMs - maxWaitMs;
  let dropped = 0;
  for await (const page of count === 0 ? [] : pagesOf(rules, options)) {
    const old = page.filter(isDropped);
    if (old.length > 0) await drop(rules, old, options);
    dropped += old.length;
    if (old.length < page.length) break;
  }
  const waiting = Math.max(0, count - dropped);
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

/**
 * `lastExcess` is the key of the newest event that exceeds the limit. The excess is named by a key and not by a number,
 * because the oldest events may be delivered while the others are counted.
 */
async function countQueue(rules: QueueRules, options: CallOptions) {
  const starts: { readonly from: Uint8Array; readonly index: number }[] = [];
  let count = 0;
  let bytes = 0;
  for await (const page of pagesOf(rules, options)) {
    starts.push({ from: Uint8Array.from(page[0]?.key ?? []), index: count });
    count += page.length;
    for (const { key, value } of page) bytes += key.byteLength + value.byteLength;
  }
  // This assumes events of equal size. If the newer ones are larger, the next round drops more.
  const fitting = bytes <= rules.maxBytes ? count : Math.floor((count * rules.maxBytes) / bytes);
  const last = count - Math.min(fitting, rules.maxWaiting) - 1;
  const { from, index = 0 } = starts.findLast((start) => start.index <= last) ?? {};
  if (from === undefined) return { count, lastExcess: undefined };
  const query = { from, to: eventsFor(rules.webhook).to, limit: last - index + 1 };
  const { entries } = await rules.kv.range(query, options);
  // If the page has lost its beginning, the queue is getting shorter, and the next round decides.
  const isIntact = entries[0] !== undefined && equalBytes(entries[0].key, from);
  return { count, lastExcess: isIntact ? entries.at(-1)?.key : undefined };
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

async function* pagesOf({ kv, webhook }: QueueRules, options: CallOptions): AsyncGenerator<readonly Entry[]> {
  for (let { from, to } = eventsFor(webhook); ; ) {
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
