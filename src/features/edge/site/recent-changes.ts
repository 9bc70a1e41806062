/**
 * Every member of a fleet follows the catalog's change log, including the writes to buckets that it does not have. A
 * node therefore reads the end of that log once for all members, and keeps ten seconds of it in memory:
 *
 * 1. A member's call waits for the next read, so it sees every write that the member has forwarded before.
 * 2. That read begins with the newest change in memory. If the catalog now has another change there, it has lost
 *    revisions, and the memory is dropped.
 * 3. A member that is further behind reads from the catalog.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { equalBytes, totalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { runForTeam, serverTeam } from '../../../base/teams/current-team.ts';
import { MiB } from '../../../base/units.ts';
import type { Change, KvStatus } from '../../../store/kv/kv.ts';
import { type ChangeSource, hashOfChange, revisionsPerRead, unlessCompacted } from './read-changes.ts';

const keepMs = 10_000;
const maxBytes = 16 * MiB;
/** The objects that describe a put or a delete take about this much memory. */
const bytesPerOperation = 300;

/** `endBytes` is the size of this change and of all that were read before it. */
type Kept = { readonly change: Change; readonly readAtMs: number; readonly endBytes: number };

/** All changes after the revision `after`, up to the time of the read. */
type Tail = {
  readonly incarnation: string;
  readonly after: number;
  readonly kept: readonly Kept[];
  readonly readAtMs: number;
};

/** Returns a function that resolves with the change log, with at least the commits from before its call. */
export function shareRecentChanges(kv: ChangeSource, clock: Pick<Clock, 'monotonicMs'>) {
  let tail: Tail | undefined;
  const read = async (options: CallOptions): Promise<ChangeSource> => {
    const status = await kv.status(options);
    const { incarnation, revision } = status;
    const readAtMs = clock.monotonicMs();
    const known =
      tail?.incarnation === incarnation && tail.after < revision && readAtMs - tail.readAtMs < keepMs
        ? tail
        : { incarnation, after: Math.max(0, revision - 1), kept: [] };
    tail = await extend(kv, { ...known, readAtMs }, revision, options).catch(unlessCompacted);
    return sourceOf(kv, status, tail);
  };
  // All edges wait for this read, so it must not wait in the queues of one of them.
  return shareNextCall((options) => runForTeam(serverTeam, () => read(options)));
}

/** Resolves with undefined if the history has changed, or if the new changes do not fit. */
async function extend(kv: ChangeSource, tail: Tail, goal: number, options: CallOptions): Promise<Tail | undefined> {
  const newest = tail.kept.at(-1);
  if (newest !== undefined && !(await isInLog(kv, newest.change, options))) return undefined;
  const kept = [...tail.kept];
  const startBytes = newest?.endBytes ?? 0;
  let endBytes = startBytes;
  for (let revision = newest?.change.revision ?? tail.after; revision < goal;) {
    if (endBytes - startBytes > maxBytes) return undefined;
    const changes = await kv.changes(revision, revisionsPerRead, options);
    for (const change of changes) {
      endBytes += sizeOf(change);
      kept.push({ change, readAtMs: tail.readAtMs, endBytes });
    }
    revision = changes.at(-1)?.revision ?? goal;
  }
  const isRecent = (each: Kept) => tail.readAtMs - each.readAtMs < keepMs && endBytes - each.endBytes < maxBytes;
  // The change before the recent ones stays too, because it proves the position of a member that has none of them.
  const firstRecent = kept.findIndex(isRecent);
  const dropped = kept.splice(0, (firstRecent < 0 ? kept.length : firstRecent) - 1);
  return { ...tail, kept, after: dropped.at(-1)?.change.revision ?? tail.after };
}

async function isInLog(kv: ChangeSource, change: Change, options: CallOptions): Promise<boolean> {
  const [found] = await kv.changes(change.revision - 1, 1, options);
  return found?.revision === change.revision && equalBytes(hashOfChange(found), hashOfChange(change));
}

function sizeOf({ puts, deletes }: Change): number {
  const bytes = totalBytes([...deletes, ...puts.flatMap(({ key, value }) => [key, value])]);
  return bytes + (puts.length + deletes.length) * bytesPerOperation;
}

function sourceOf(kv: ChangeSource, status: KvStatus, tail: Tail | undefined): ChangeSource {
  return {
    status: async () => status,
    changes: async (after, limit, options) => {
      if (tail === undefined || after < tail.after) return await kv.changes(after, limit, options);
      const first = tail.kept.findLastIndex(({ change }) => change.revision <= after) + 1;
      return tail.kept.slice(first, first + limit).map(({ change }) => change);
    },
  };
}
