/**
 * Reads the files of a run from the catalog, and sums them up for each checkpoint. The result is no snapshot, so a
 * commit that relies on it must expect the records that matter to be unchanged.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { CheckpointRule } from '../../base/checkpoints/contract.ts';
import {
  matchesRun,
  matchKey,
  mayMatchBelow,
  type Pattern,
  type PatternMatch,
  parsePattern,
} from '../../base/checkpoints/pattern.ts';
import { CopysetError } from '../../base/errors.ts';
import { protectionOf } from '../../store/catalog/object-lock.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { partCodec, partsOf } from '../../store/catalog/records/part.ts';
import { type UploadRecord, uploadCodec, uploadsIn } from '../../store/catalog/records/upload.ts';
import { type VersionRecord, versionCodec, versionsIn, versionsOf } from '../../store/catalog/records/version.ts';
import { type KeyRange, type Scanned, scanRecords } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { type Checkpoint, type Run, type Series, stateOf, type Write, writeOf } from './judge.ts';

type RunOptions = CallOptions & {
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
  const rules = (bucket.checkpointRules ?? []).map((rule) => ({ rule, pattern: parsePattern(rule.pattern) }));
  const nesting = rules
    .map(({ pattern }) => pattern)
    .filter((pattern) => !matchesRun(pattern, folder) && mayMatchBelow(pattern, folder));
  const run: Series[] = [];
  for (const { rule, pattern } of rules) {
    if (!matchesRun(pattern, folder) || (only !== undefined && matchKey(pattern, only)?.path !== only)) continue;
    const room = maxCheckpoints - run.reduce((sum, { checkpoints }) => sum + checkpoints.length, 0);
    const tally = new Tally({ room, rule, pattern, nesting, nowMs, only, url: `s3://${bucket.name}/${folder}` });
    const prefix = only ?? `${folder}${pattern.namePrefix}`;
    // The uploads come first, so that a file whose upload is completed meanwhile is seen at least once.
    for await (const upload of scanUploads(kv, uploadsIn(bucket.id, prefix), { signal })) tally.addUpload(upload);
    for await (const file of scanCurrent(kv, versionsIn(bucket.id, prefix), { signal })) tally.addObject(file);
    // A field of a newer release may exempt checkpoints, so a rule with an unknown field deletes nothing.
    const keep = rule.unknownFields?.length ? undefined : rule.keep;
    run.push({ rule: { ...rule, keep }, checkpoints: tally.end() });
  }
  return run;
}

/** Yields the current versions that the checkpoint at `path` has now. */
export function currentFiles(kv: Kv, { id }: BucketRecord, path: string, options: CallOptions) {
  return scanCurrent(kv, path.endsWith('/') ? versionsIn(id, path) : versionsOf(id, path), options);
}

/** Yields the open uploads that the checkpoint at `path` has now. */
export async function* openUploads(kv: Kv, { id }: BucketRecord, path: string, options: CallOptions) {
  for await (const open of scanUploads(kv, uploadsIn(id, path), options))
    if (path.endsWith('/') || open.upload.record.key === path) yield open;
}

async function* scanCurrent(kv: Kv, range: KeyRange, options: CallOptions): AsyncGenerator<Scanned<VersionRecord>> {
  let previousKey: string | undefined;
  for await (const version of scanRecords(kv, versionCodec, range, options)) {
    if (version.record.key !== previousKey && !version.record.isDeleteMarker) yield version;
    previousKey = version.record.key;
  }
}

async function* scanUploads(kv: Kv, range: KeyRange, options: CallOptions): AsyncGenerator<OpenUpload> {
  for await (const upload of scanRecords(kv, uploadCodec, range, options)) {
    const writes = [{ atMs: upload.record.startedAtMs, revision: upload.revision }];
    for await (const part of scanRecords(kv, partCodec, partsOf(upload.record.id), options)) writes.push(writeOf(part));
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
  readonly writes: Write[];
  bytes: number;
  lastFile?: Scanned<VersionRecord>;
  isTagged?: boolean;
  isLocked: boolean;
  isNested: boolean;
};

/** Takes all uploads, and then the objects in the order of their keys. It forgets the files of finished checkpoints. */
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
    const { key, bytes, lock } = file.record;
    const draft = this.#add(key, [writeOf(file)]);
    if (draft === undefined) return;
    if (this.#current !== undefined && this.#current !== draft) this.#finish(this.#current);
    this.#current = draft;
    draft.bytes += bytes;
    draft.isTagged ||= file.record.tags?.['copyset-keep'] !== undefined;
    draft.isLocked ||= protectionOf(lock, { nowMs }) !== undefined;
    if (key === `${draft.path}${rule.lastFile ?? ''}`) draft.lastFile = file;
  }

  end(): Checkpoint[] {
    for (const draft of this.#drafts.values()) this.#finish(draft);
    return this.#finished;
  }

  #add(key: string, writes: readonly Write[]): Draft | undefined {
    const { pattern, nesting, only, url } = this.#layout;
    const match = matchKey(pattern, key);
    if (match === undefined || (only !== undefined && match.path !== only)) return undefined;
    const draft = this.#drafts.get(match.path) ?? { ...match, writes: [], bytes: 0, isLocked: false, isNested: false };
    this.#drafts.set(match.path, draft);
    draft.writes.push(...writes);
    draft.isNested ||= nesting.some((other) => matchKey(other, key) !== undefined);
    this.#heldWrites += writes.length;
    if (this.#heldWrites <= maxFiles && this.#drafts.size + this.#finished.length <= this.#layout.room) return draft;
    const problem = `The run ${url} has over ${maxCheckpoints} checkpoints, or one with over ${maxFiles} files`;
    throw new CopysetError('request.too_large', `${problem}, so it is not judged. Move or delete some of them`);
  }

  #finish({ writes, ...draft }: Draft): void {
    const newest = writes.reduce((left, right) => ({
      atMs: Math.max(left.atMs, right.atMs),
      revision: Math.max(left.revision, right.revision),
    }));
    const { isFolder } = this.#layout.pattern;
    // An undo may bring back a last file without all the shards that belonged to it.
    const isUndone = isFolder && draft.lastFile?.record.undoOf !== undefined;
    // An object is replaced at once, so an open upload does not change a checkpoint that is one object.
    const state = isUndone ? 'changed' : stateOf(draft.lastFile && writeOf(draft.lastFile), isFolder ? writes : []);
    this.#finished.push({ ...draft, newest, state });
    this.#drafts.delete(draft.path);
    this.#heldWrites -= writes.length;
  }
}
