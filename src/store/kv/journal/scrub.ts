/**
 * Scrubs the journals of a running store. Without a scrub, damage would only be found at the next start. If another
 * journal had failed by then, the start would be refused. maintain.ts repairs the damage that a scrub finds.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError, type ErrorCode, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ReadableDisk, snapshotName } from './files.ts';
import type { JournalService } from './group.ts';
import { type JournalProblem, type VerifiedJournal, verifyJournal } from './journal-view.ts';
import type { Member, OpenedJournal } from './member.ts';
import { diskWithTimeouts, type ReadRate, rateLimitedDisk } from './read-disk.ts';

export type ScrubOptions = CallOptions &
  Omit<ReadRate, 'clock'> & {
    /** Restricts the scrub to these journals. By default, all journals are scrubbed. */
    readonly only?: readonly VolumeId[] | undefined;
    /** This is asked when damage was found. If it resolves with false, the journal is left as it is. */
    readonly mayRepair?: () => Promise<boolean>;
  };

/** The result of scrubbing one journal. */
export type JournalScrub = {
  readonly id: VolumeId;
  readonly path: string;
  /**
   * `damaged` means that the journal is being repaired. `unread` means that it is inactive, could not be read in
   * time, or must not be repaired yet.
   */
  readonly outcome: 'whole' | 'damaged' | 'unread';
  readonly problems: readonly JournalProblem[];
};

type ScrubTask = { readonly service: JournalService; readonly member: Member; readonly options: ScrubOptions };

type CheckResult =
  | { readonly kind: 'read'; readonly problems: readonly JournalProblem[] }
  /** The journal's files were deleted or replaced, so new records would be lost. */
  | { readonly kind: 'gone'; readonly why: string }
  | { readonly kind: 'unread'; readonly why: string };

/**
 * A journal with problems is read a second time, because a bit can flip during a read and files change while they are
 * read.
 */
const maxChecks = 2;

/** Scrubs the journals one after the other. Rejects only if it is aborted. */
export async function scrubJournals(service: JournalService, options: ScrubOptions): Promise<JournalScrub[]> {
  const scrubs: JournalScrub[] = [];
  const { only } = options;
  for (const member of [...service.group.members.values()]) {
    if (only !== undefined && !only.includes(member.id)) continue;
    scrubs.push(await scrubMember({ service, member, options }));
  }
  return scrubs;
}

async function scrubMember(task: ScrubTask): Promise<JournalScrub> {
  const { member } = task;
  const { id, place, attempt } = member;
  const scrub = (outcome: JournalScrub['outcome'], problems: readonly JournalProblem[] = []) => ({
    id,
    path: place.disk.root,
    outcome,
    problems,
  });
  for (let at = 1; ; at++) {
    const result = await checkJournal(task);
    if (member.attempt !== attempt) return scrub('unread', [problem('it is being rebuilt')]);
    if (result.kind === 'unread') return scrub('unread', [problem(result.why)]);
    if (result.kind === 'read' && result.problems.length === 0) return scrub('whole');
    if (at < maxChecks) continue;
    if ((await task.options.mayRepair?.()) === false || member.attempt !== attempt)
      return scrub('unread', result.kind === 'read' ? result.problems : [problem(result.why)]);
    if (result.kind === 'read') {
      member.setDamage({ found: result.problems.map(describe).join('; ') });
      return scrub('damaged', result.problems);
    }
    member.end('missing', new CopysetError('volume.gone', result.why));
    return scrub('damaged', [problem(result.why)]);
  }
}

async function checkJournal(task: ScrubTask): Promise<CheckResult> {
  const { member, options } = task;
  const { opened, synced } = member;
  if (member.state !== 'ok' || opened === undefined || synced === undefined) {
    return { kind: 'unread', why: `it is ${member.state}` };
  }
  try {
    const disk = readableDisk(task);
    const gone = await checkOpenLog(disk, member, opened);
    if (gone !== undefined) return gone;
    const upTo = synced.sequence;
    const verified = await verifyJournal({ id: member.id, disk }, task.service.context.storeId, { ...options, upTo });
    return {
      kind: 'read',
      problems: [...verified.problems, ...findMissingRecords(verified, { base: opened.base, upTo })],
    };
  } catch (cause) {
    throwIfAborted(options.signal);
    return resultOfError(cause);
  }
}

/**
 * Returns the disk through which the scrub reads. Reads fail once the journal is deactivated or rebuilt, because their
 * result would be useless.
 */
function readableDisk({ service, member, options }: ScrubTask): ReadableDisk {
  const { clock, limits } = service.context;
  const { bytesPerSecond } = options;
  const { attempt, place } = member;
  const onRead = (bytes: number) => {
    options.onRead?.(bytes);
    if (member.attempt !== attempt) throw new CopysetError('request.aborted', 'the journal is being rebuilt');
  };
  return rateLimitedDisk(diskWithTimeouts(place.disk, clock, limits.inspectTimeoutMs), {
    clock,
    bytesPerSecond,
    onRead,
  });
}

/**
 * Checks that the open log file still exists under its name. Returns undefined if it does, or if a new log file was
 * started in the meantime.
 */
async function checkOpenLog(
  disk: ReadableDisk,
  member: Member,
  { log }: OpenedJournal,
): Promise<CheckResult | undefined> {
  const entry = await disk.stat(log.name).catch((error: unknown) => {
    if (!isCopysetError(error, 'disk.not_found')) throw error;
    return undefined;
  });
  if (log.isAt(entry) || member.opened?.log !== log) return undefined;
  return { kind: 'gone', why: `${disk.root}/${log.name} was removed or replaced while it was open` };
}

/** Returns problems for records and snapshots that are missing although they were durable when reading started. */
function findMissingRecords(
  { view }: VerifiedJournal,
  { base, upTo }: { readonly base: number; readonly upTo: number },
): JournalProblem[] {
  const found = view.base?.point.sequence ?? -1;
  const missing = found < base ? [{ file: snapshotName(base), problem: 'the snapshot is missing or damaged' }] : [];
  const { report } = view;
  const isShort = report.state === 'empty' || (report.state === 'intact' && report.tail.sequence < upTo);
  return isShort ? [...missing, problem(`records up to ${upTo} were synced and are not all there`)] : missing;
}

/** The errors that count as damage. A file that cannot be read is treated like a file with wrong content. */
const damageCodes: readonly ErrorCode[] = ['disk.io', 'format.damaged'];

function resultOfError(cause: unknown): CheckResult {
  const error = toCopysetError(cause);
  if (error.kind === 'bug') throw error;
  if (damageCodes.includes(error.code)) return { kind: 'read', problems: [problem(error.message)] };
  return { kind: error.code === 'volume.foreign' ? 'gone' : 'unread', why: error.message };
}

function problem(what: string): JournalProblem {
  return { file: '', problem: what };
}

function describe({ file, problem: what }: JournalProblem): string {
  return file === '' ? what : `${file}: ${what}`;
}
