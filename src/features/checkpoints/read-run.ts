/**
 * Reads the files of a run from the catalog, and sums them up for each checkpoint. The result is no snapshot, so a
 * commit that relies on it must expect the records that matter to be unchanged.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachInSteps, Steps } from '../../base/async/steps.ts';
import {
  acceptedBytesName,
  type CheckpointFile,
  type CheckpointRule,
  keepTag,
  lastFileName,
  replacingMarker,
} from '../../base/checkpoints/contract.ts';
import { isFolderMarker } from '../../base/checkpoints/folder-marker.ts';
import {
  matchesRun,
  matchKey,
  mayMatchBelow,
  type Pattern,
  type PatternMatch,
} from '../../base/checkpoints/pattern.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { patternOf } from '../../store/catalog/checkpoints.ts';
import { withoutParts } from '../../store/catalog/listing.ts';
import { protectionOf } from '../../store/catalog/object-lock.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { partCodec, partsOf } from '../../store/catalog/records/part.ts';
import { type UploadRecord, uploadCodec, uploadsIn } from '../../store/catalog/records/upload.ts';
import { type VersionRecord, versionsIn, versionsOf } from '../../store/catalog/records/version.ts';
import { type KeyRange, type Scanned, scanRecords } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { type Checkpoint, type LastFile, type Run, type Series, type Write, writeOf } from './judge.ts';
import { areAlike } from './sizes.ts';

type Reading = CallOptions & { readonly clock: Clock };
type Scan = CallOptions & { readonly steps: Steps };

type RunOptions = Reading & {
  /** The time against which retention is checked. */
  readonly nowMs: number;
  /** The path of the only checkpoint to read. */
  readonly only?: string | undefined;
};

/** `writes` has the start of the upload and each of its parts. */
type OpenUpload = { readonly upload: Scanned<UploadRecord>; readonly writes: readonly Write[] };

/** A checkpoint counts once for each rule that matches it. */
const maxCheckpoints = 20_000;
/** The limit for the files of one checkpoint, together with the open uploads of its run and their parts. */
const maxFiles = 500_000;

/**
 * Returns one series for each rule that matches the folder, so the result is empty if none does. Rejects with
 * `request.too_large` if the run has too many checkpoints or files.
 */
export async function readRun(kv: Kv, bucket: BucketRecord, folder: string, options: RunOptions): Promise<Run> {
  const { nowMs, only, signal } = options;
  const rules = (bucket.checkpointRules ?? []).map((rule) => ({ rule, pattern: patternOf(rule) }));
  const steps = new Steps(options.clock);
  const segments = folder.split('/');
  const nesting = rules
    .map(({ pattern }) => pattern)
    .filter((pattern) => !matchesRun(pattern, folder, segments) && mayMatchBelow(pattern, folder, segments));
  const run: Series[] = [];
  for (const { rule, pattern } of rules) {
    if (!matchesRun(pattern, folder, segments) || (only !== undefined && matchKey(pattern, only)?.path !== only))
      continue;
    if (steps.isPauseDue()) await steps.pause({ signal });
    const room = maxCheckpoints - run.reduce((sum, { checkpoints }) => sum + checkpoints.length, 0);
    const tally = new Tally({ room, rule, pattern, nesting, nowMs, only, url: `s3://${bucket.name}/${folder}` });
    const prefix = only ?? `${folder}${pattern.namePrefix}`;
    // The uploads come first, so that a file whose upload is completed meanwhile is seen at least once.
    for await (const upload of scanUploads(kv, uploadsIn(bucket.id, prefix), { steps, signal }))
      tally.addUpload(upload);
    for await (const file of scanCurrent(kv, versionsIn(bucket.id, prefix), { steps, signal })) tally.addObject(file);
    // A field of a newer release may exempt checkpoints, so a rule with an unknown field deletes nothing.
    const keep = rule.unknownFields?.length ? undefined : rule.keep;
    run.push({ rule: { ...rule, keep }, checkpoints: await tally.end(options) });
  }
  return run;
}

/** Yields the current versions that the checkpoint at `path` has now. */
export function currentFiles(kv: Kv, { id }: BucketRecord, path: string, { clock, signal }: Reading) {
  return scanCurrent(kv, path.endsWith('/') ? versionsIn(id, path) : versionsOf(id, path), {
    steps: new Steps(clock),
    signal,
  });
}

/** Returns the record of a last file, or undefined if the file has changed since the run was read. */
export async function readLastFile(kv: Kv, { id }: BucketRecord, { record, revision }: LastFile, call: CallOptions) {
  for await (const now of scanRecords(kv, withoutParts, { ...versionsOf(id, record.key), pageSize: 1 }, call)) {
    const isSame = now.revision === revision && now.record.stamp === record.stamp && now.record.site === record.site;
    return isSame ? now : undefined;
  }
  return undefined;
}

/** Yields the open uploads that the checkpoint at `path` has now. */
export async function* openUploads(kv: Kv, { id }: BucketRecord, path: string, { clock, signal }: Reading) {
  for await (const open of scanUploads(kv, uploadsIn(id, path), { steps: new Steps(clock), signal }))
    if (path.endsWith('/') || open.upload.record.key === path) yield open;
}

async function* scanCurrent(
  kv: Kv,
  range: KeyRange,
  { steps, ...options }: Scan,
): AsyncGenerator<Scanned<VersionRecord>> {
  let previousKey: string | undefined;
  for await (const version of scanRecords(kv, withoutParts, range, options)) {
    if (steps.isPauseDue()) await steps.pause(options);
    if (version.record.key !== previousKey && !version.record.isDeleteMarker) yield version;
    previousKey = version.record.key;
  }
}

async function* scanUploads(kv: Kv, range: KeyRange, { steps, ...options }: Scan): AsyncGenerator<OpenUpload> {
  for await (const upload of scanRecords(kv, uploadCodec, range, options)) {
    if (steps.isPauseDue()) await steps.pause(options);
    const writes = [{ atMs: upload.record.startedAtMs, revision: upload.revision }];
    for await (const part of scanRecords(kv, partCodec, partsOf(upload.record.id), options)) {
      if (steps.isPauseDue()) await steps.pause(options);
      writes.push(writeOf(part));
    }
    yield { upload, writes };
  }
}

type Layout = Pick<RunOptions, 'nowMs' | 'only'> & {
  readonly rule: CheckpointRule;
  readonly pattern: Pattern;
  /** The patterns of the rules whose runs are above or below this one. */
  readonly nesting: readonly Pattern[];
  readonly url: string;
  /** How many checkpoints this rule may still find. */
  readonly room: number;
};

type Draft = PatternMatch & {
  writes: number;
  bytes: number;
  newest: Write;
  lastFile?: LastFile;
  newestOtherFile?: CheckpointFile;
  repeatedBytes?: number;
  hasShards?: boolean;
  acceptedBytes?: number;
  expectsLastFile?: boolean;
  isCopied?: boolean;
  isUndone?: boolean;
  isTagged?: boolean;
  isLocked: boolean;
  isNested: boolean;
};

/** Takes all uploads, and then the objects in the order of their keys. */
class Tally {
  readonly #layout: Layout;
  readonly #drafts = new Map<string, Draft>();
  readonly #finished: Checkpoint[] = [];
  #current: Draft | undefined;
  #heldWrites = 0;

  constructor(layout: Layout) {
    this.#layout = layout;
  }

  addUpload({ upload, writes }: OpenUpload): void {
    this.#add(upload.record.key, writes);
  }

  addObject(file: Scanned<VersionRecord>): void {
    const { rule, nowMs } = this.#layout;
    const { key, bytes, lock, stamp, site, modifiedAtMs, undoOf, replacedBytes = 0, metadata } = file.record;
    const isMarker = isFolderMarker(file.record);
    // A marker does not count as a write, but its tag or lock keeps the checkpoint.
    const draft = this.#add(key, isMarker ? [] : [writeOf(file)]);
    if (draft === undefined) return;
    if (this.#current !== undefined && this.#current !== draft) this.#finish(this.#current);
    this.#current = draft;
    draft.bytes += bytes;
    draft.isTagged ||= file.record.tags?.[keepTag] !== undefined;
    draft.isLocked ||= protectionOf(lock, { nowMs }) !== undefined;
    draft.isCopied ||= isMarker ? key.endsWith(replacingMarker) : metadata['copyset-source'] !== undefined;
    if (isMarker) return;
    if (areAlike([bytes, replacedBytes])) draft.repeatedBytes = (draft.repeatedBytes ?? 0) + bytes;
    if (key !== `${draft.path}${rule.lastFile ?? ''}`) {
      draft.expectsLastFile ||= metadata[lastFileName] === encodeURIComponent(rule.lastFile ?? '');
      draft.hasShards ||= bytes > 0;
      if (modifiedAtMs >= (draft.newestOtherFile?.modifiedAtMs ?? 0)) draft.newestOtherFile = { key, modifiedAtMs };
      return;
    }
    draft.lastFile = { revision: file.revision, record: { key, stamp, site, modifiedAtMs } };
    draft.acceptedBytes = Number(metadata[acceptedBytesName]);
    draft.isUndone = undoOf !== undefined;
  }

  async end({ clock, signal }: Reading): Promise<Checkpoint[]> {
    await eachInSteps(clock, this.#drafts.values(), (draft) => this.#finish(draft), { signal });
    return this.#finished;
  }

  #add(key: string, writes: readonly Write[]): Draft | undefined {
    const { pattern, nesting, only, url } = this.#layout;
    const segments = key.split('/');
    const match = matchKey(pattern, key, segments);
    if (match === undefined || (only !== undefined && match.path !== only)) return undefined;
    const draft = this.#drafts.get(match.path) ?? {
      ...match,
      writes: 0,
      newest: { atMs: 0, revision: 0 },
      bytes: 0,
      isLocked: false,
      isNested: false,
    };
    this.#drafts.set(match.path, draft);
    draft.writes += writes.length;
    draft.newest = writes.reduce(newestOf, draft.newest);
    draft.isNested ||= nesting.some((other) => matchKey(other, key, segments) !== undefined);
    this.#heldWrites += writes.length;
    if (this.#heldWrites <= maxFiles && this.#drafts.size + this.#finished.length <= this.#layout.room) return draft;
    const problem = `The run ${url} has over ${maxCheckpoints} checkpoints, or one with over ${maxFiles} files`;
    throw new CopysetError('request.too_large', `${problem}, so it is not judged. Move or delete some of them`);
  }

  #finish({ writes, isUndone, acceptedBytes, ...draft }: Draft): void {
    this.#drafts.delete(draft.path);
    this.#heldWrites -= writes;
    if (writes === 0) return;
    const { lastFile, newest } = draft;
    let state: Checkpoint['state'] = lastFile === undefined ? 'incomplete' : 'complete';
    // An object is replaced at once, so only a folder can be changed. Revisions do not count, because tags, locks and
    // moves alter them. An undo may bring back a last file without all the shards that belonged to it.
    if (lastFile && this.#layout.pattern.isFolder && (isUndone || newest.atMs > lastFile.record.modifiedAtMs))
      state = 'changed';
    this.#finished.push({ ...draft, state, isAccepted: acceptedBytes === draft.bytes });
  }
}

function newestOf(left: Write, right: Write): Write {
  return { atMs: Math.max(left.atMs, right.atMs), revision: Math.max(left.revision, right.revision) };
}
