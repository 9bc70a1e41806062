/**
 * Reads the commits of one run, and compares them with its files. The results are no snapshot, so a transaction that
 * relies on them must expect the records that matter to be unchanged.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { compareBytes, hex, utf8 } from '../../base/bytes.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { sha256, startHash } from '../../base/hash/hash.ts';
import {
  type CommittedFile,
  type Header,
  maxFiles,
  maxLineBytes,
  readFiles,
  readHeader,
} from '../../contracts/checkpoints/commit-file.ts';
import { commitsFolder, markKey, parseCommitKey } from '../../contracts/checkpoints/commit-keys.ts';
import { keepTag } from '../../contracts/checkpoints/contract.ts';
import { isFolderMarker } from '../../contracts/checkpoints/folder-marker.ts';
import { isLastFile, rankOf } from '../../contracts/checkpoints/last-files/names.ts';
import { findCurrent } from '../../store/catalog/find-version.ts';
import { minColdBytes } from '../../store/catalog/lifecycle/rules.ts';
import { withoutParts } from '../../store/catalog/listing.ts';
import { protectionOf } from '../../store/catalog/object-lock.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { type VersionRecord, versionsIn, versionsOf } from '../../store/catalog/records/version.ts';
import { type Scanned, scanRecords } from '../../store/catalog/stored.ts';
import type { Revision } from '../../store/kv/kv.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { getObject } from '../../store/object/objects.ts';

export type File = Scanned<VersionRecord>;

export type CommitObject = Pick<VersionRecord, 'key' | 'etag' | 'modifiedAtMs'> & {
  readonly number: number;
  readonly revision: Revision;
  /** Differs for any two versions of any two commits. */
  readonly id: string;
};

/** `header` is undefined if the commit cannot be read. `isReplaced` says that a newer one names the same checkpoint. */
export type Commit = CommitObject & { readonly header: Header | undefined; readonly isReplaced: boolean };

/** How the files of a checkpoint compare with its commit. */
type Comparison = {
  /** Changes whenever the commit or anything in the checkpoint's folder does. */
  readonly fingerprint: string;
  /**
   * These change when a client writes, tags or locks a committed file, or any file in the folder. Grace periods use
   * them, because the fingerprint also changes when the store moves a file to another placement.
   */
  readonly writes: { readonly committed: string; readonly all: string };
  /** Names the first committed file that is missing or different. It is undefined if the checkpoint is intact. */
  readonly change: string | undefined;
  readonly missingFiles: number;
  /** The highest revision of the commit and of the files that match it. */
  readonly revision: Revision;
  /** The matching file with which a deletion begins. It is a last file such as `.metadata`, if there is one. */
  readonly firstKey: string | undefined;
  /** A file that has the tag `copyset-keep`, if there is one. */
  readonly taggedKey: string | undefined;
  readonly isLocked: boolean;
  /** Whether a matching file could still be sent to the cold placement. */
  readonly hasHotFiles: boolean;
  /** Whether the folder contains commits of its own. */
  readonly hasRun: boolean;
  /** The files in the folder that the commit does not describe. `first` has only a few. */
  readonly others: { readonly files: number; readonly bytes: number; readonly first: readonly OtherFile[] };
};

type OtherFile = Pick<VersionRecord, 'key' | 'bytes' | 'modifiedAtMs'>;

/** `path` is the key of the checkpoint's object, or its folder with the final slash. */
export type Checkpoint = Header &
  Comparison & { readonly path: string; readonly commit: CommitObject; readonly hasMark: boolean };

export function isKept({ hasMark, taggedKey }: Pick<Checkpoint, 'hasMark' | 'taggedKey'>): boolean {
  return hasMark || taggedKey !== undefined;
}

export function mayBecomeCold({ record }: File): boolean {
  return record.isCold !== true && record.bytes >= minColdBytes;
}

/** A committed file and the current object of that name. One of the two may be missing. */
type Pair = { readonly listed?: CommittedFile; readonly file?: File; readonly isMatch: boolean };

/** Older commits are ignored. */
export const maxCommits = 10_000;
/** Most searches end within this many commits, so a new commit costs no more in a long run than in a short one. */
const newestCommits = 4;
const maxNamedOthers = 3;

/** Data and notes can make a header ten times as large as this, so fewer of those are cached. */
const maxSmallHeaderLength = 768;

type Caches = {
  readonly headers: Map<string, Header | 'unreadable'>;
  readonly largeHeaders: Map<string, Header>;
  readonly comparisons: Map<string, Comparison>;
};

/** A commit may have many megabytes, so it is parsed again only when it or its files have changed. */
const cachesOf = memoize<ObjectContext, Caches>(() => ({
  headers: new BoundedMap(10 * maxCommits),
  largeHeaders: new BoundedMap(maxCommits),
  comparisons: new BoundedMap(2 * maxCommits),
}));

export class RunReader {
  readonly context: ObjectContext;
  readonly bucket: BucketRecord;
  /** The run's folder with its final slash. It is empty for the bucket's root. */
  readonly folder: string;
  readonly call: CallOptions;
  /** The number of records and lines that have been read so far. */
  effort = 0;
  /** Set once a commit was unreadable for a reason that may pass, such as an offline volume or a missing key. */
  outage: CopysetError | undefined;
  readonly #steps: Steps;

  constructor(context: ObjectContext, bucket: BucketRecord, folder: string, { signal }: CallOptions) {
    this.context = context;
    this.bucket = bucket;
    this.folder = folder;
    this.call = { signal };
    this.#steps = new Steps(context.clock);
  }

  urlOf(path: string): string {
    return `s3://${this.bucket.name}/${path}`;
  }

  /** Call this before each piece of work. */
  step(): Promise<void> | undefined {
    this.effort++;
    return this.#steps.isPauseDue() ? this.#steps.pause(this.call) : undefined;
  }

  /** Yields the current versions in a folder, or the current version of one object. Folder markers are among them. */
  async *files(path: string, decoder = withoutParts, firstPageSize?: number): AsyncGenerator<File> {
    const { id } = this.bucket;
    const range = path === '' || path.endsWith('/') ? versionsIn(id, path) : versionsOf(id, path);
    let previousKey: string | undefined;
    for await (const version of scanRecords(this.context.kv, decoder, { ...range, firstPageSize }, this.call)) {
      await this.step();
      if (version.record.key !== previousKey && !version.record.isDeleteMarker) yield version;
      previousKey = version.record.key;
    }
  }

  /** Yields the commits, beginning with the newest. */
  async *commits(): AsyncGenerator<Commit> {
    const names = new Set<string>();
    let count = 0;
    for await (const { record, revision } of this.files(
      `${this.folder}${commitsFolder}`,
      withoutParts,
      newestCommits,
    )) {
      const { key, etag, modifiedAtMs, stamp, site } = record;
      const place = parseCommitKey(key);
      if (place?.run !== this.folder) continue;
      const id = hex(sha256(utf8(JSON.stringify([this.bucket.id, key, stamp, site, etag]))));
      const commit = { key, etag, modifiedAtMs, revision, id, number: place.number };
      const header = await this.#readHeader(commit).catch((error: unknown) => this.#classify(commit, error));
      if (header === 'gone') continue;
      if (header === 'unreadable') yield { ...commit, header: undefined, isReplaced: false };
      else {
        yield { ...commit, header, isReplaced: names.has(header.checkpoint) };
        names.add(header.checkpoint);
      }
      if (++count === maxCommits) return;
    }
  }

  /** Returns the newest commit that names this object or folder. A folder may lack its final slash. */
  async findCommit(path: string): Promise<Commit | undefined> {
    const name = path.slice(this.folder.length);
    for await (const commit of this.commits())
      if (commit.header?.checkpoint === name || commit.header?.checkpoint === `${name}/`) return commit;
    return undefined;
  }

  /** Compares a commit with the current files. Rejects with `request.too_large` if the folder has far too many. */
  async inspect({ header, ...commit }: Omit<Commit, 'isReplaced'>): Promise<Checkpoint | 'unreadable' | 'gone'> {
    if (header === undefined) return 'unreadable';
    const path = `${this.folder}${header.checkpoint}`;
    const { comparisons } = cachesOf(this.context);
    const earlier = comparisons.get(commit.id);
    const known = earlier && earlier.fingerprint === (await this.#fingerprint(commit, path)) ? earlier : undefined;
    const comparison =
      known ?? (await this.#compare(commit, path).catch((error: unknown) => this.#classify(commit, error)));
    if (typeof comparison === 'string') return comparison;
    comparisons.set(commit.id, comparison);
    return { ...header, ...comparison, path, commit, hasMark: await this.hasMark(path) };
  }

  /** Returns the header of the newest commit that can be read. */
  async newestHeader(): Promise<Header | undefined> {
    for await (const { header } of this.commits()) if (header !== undefined) return header;
    return undefined;
  }

  async hasMark(path: string): Promise<boolean> {
    const { current } = await findCurrent(this.context.kv, this.bucket, markKey(path), this.call);
    return current?.record.isDeleteMarker === false;
  }

  /** Joins the commit's list with the current files of its checkpoint. Both are sorted. */
  async *pairs({ commit, path }: Pick<Checkpoint, 'commit' | 'path'>, decoder = withoutParts): AsyncGenerator<Pair> {
    const files = this.files(path, decoder);
    let { value: file } = await files.next();
    for await (const listed of readFiles(await this.#open(commit))) {
      await this.step();
      const key = `${this.folder}${listed.name}`;
      for (; file && precedes(file.record.key, key); { value: file } = await files.next())
        yield { file, isMatch: false };
      if (file?.record.key !== key) yield { listed, isMatch: false };
      else {
        yield { listed, file, isMatch: file.record.bytes === listed.bytes && file.record.etag === listed.etag };
        ({ value: file } = await files.next());
      }
    }
    for (; file; { value: file } = await files.next()) yield { file, isMatch: false };
  }

  async #fingerprint(commit: CommitObject, path: string): Promise<string> {
    const tally = new Tally(this, commit);
    for await (const file of this.files(path)) tally.addFile(file);
    return tally.end().fingerprint;
  }

  async #compare(commit: CommitObject, path: string): Promise<Comparison> {
    const tally = new Tally(this, commit);
    for await (const pair of this.pairs({ commit, path })) tally.addPair(pair);
    return tally.end();
  }

  async #readHeader(commit: CommitObject): Promise<Header | 'unreadable'> {
    const { headers, largeHeaders } = cachesOf(this.context);
    const known = headers.get(commit.id) ?? largeHeaders.get(commit.id);
    const header = known ?? (await readHeader(await this.#open(commit, maxLineBytes)));
    const isSmall = headers.has(commit.id) || JSON.stringify(header).length <= maxSmallHeaderLength;
    if (header === 'unreadable' || isSmall) headers.set(commit.id, header);
    else largeHeaders.set(commit.id, header);
    return header;
  }

  async #open({ key, etag }: CommitObject, last?: number) {
    const range = { kind: 'from', first: 0, last } as const;
    const { info, buffers } = await getObject(this.context, { bucket: this.bucket.name, key }, { ...this.call, range });
    if (info.etag !== etag) throw new CopysetError('busy', `${this.urlOf(key)} has just been replaced; try again`);
    return buffers;
  }

  /** An empty object has no range, and one with a client's own key cannot be opened. */
  #classify({ id }: CommitObject, error: unknown): 'unreadable' | 'gone' {
    if (isCopysetError(error, 'not_found')) return 'gone';
    if (isCopysetError(error, 'block.unavailable', 'key.unavailable')) this.outage ??= error;
    else if (!isCopysetError(error, 'format.damaged', 'request.invalid')) throw error;
    // Malformed text stays so, and its mistake may be in the last line.
    if (error.details.what === 'commit') cachesOf(this.context).headers.set(id, 'unreadable');
    return 'unreadable';
  }
}

function precedes(left: string, right: string): boolean {
  return left !== right && compareBytes(utf8(left), utf8(right)) < 0;
}

/** Prepares a key for a message. It replaces control characters, which a terminal would otherwise obey. */
export function printable(key: string): string {
  return key.replace(/\p{Cc}/gu, '?');
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** Sums up the files of one checkpoint. */
class Tally {
  readonly #run: RunReader;
  readonly #nowMs: number;
  readonly #hash = startHash('sha256');
  readonly #writes = { committed: startHash('sha256'), all: startHash('sha256') };
  readonly #others = { files: 0, bytes: 0, first: [] as OtherFile[] };
  readonly #result: Mutable<Omit<Comparison, 'fingerprint' | 'writes' | 'others'>>;
  #count = 0;

  constructor(run: RunReader, { id, revision }: CommitObject) {
    this.#run = run;
    this.#nowMs = run.context.stamps.passedMs();
    this.#hash.update(`${id} ${revision}`);
    for (const hash of Object.values(this.#writes)) hash.update(id);
    const marks = { taggedKey: undefined, isLocked: false, hasHotFiles: false, hasRun: false };
    this.#result = { ...marks, revision, change: undefined, firstKey: undefined, missingFiles: 0 };
  }

  addFile({ record: { key, etag, tags, lock }, revision }: File): void {
    const isLocked = protectionOf(lock, { nowMs: this.#nowMs }) !== undefined;
    this.#hash.update(`${key}\0${etag} ${revision} ${isLocked}\0`);
    if (tags?.[keepTag] !== undefined) this.#result.taggedKey ??= key;
    this.#result.isLocked ||= isLocked;
    this.#result.hasRun ||= parseCommitKey(key) !== undefined;
    if (++this.#count <= 10 * maxFiles) return;
    const url = this.#run.urlOf(this.#run.folder);
    const problem = `A checkpoint of ${url} has over ${10 * maxFiles} files in its folder`;
    throw new CopysetError('request.too_large', `${problem}. Move those that do not belong to it`);
  }

  addPair({ listed, file, isMatch }: Pair): void {
    const result = this.#result;
    if (listed !== undefined && !isMatch)
      result.change ??= `${printable(listed.name)} ${file ? 'differs from the committed file' : 'is missing'}`;
    if (file === undefined) {
      result.missingFiles++;
      return;
    }
    this.addFile(file);
    const { key, bytes, modifiedAtMs, stamp, site, tags, lock } = file.record;
    const write = JSON.stringify([key, stamp, site, tags, lock]);
    this.#writes.all.update(write);
    if (isFolderMarker(file.record)) return;
    if (isMatch) {
      this.#writes.committed.update(write);
      result.hasHotFiles ||= mayBecomeCold(file);
      result.revision = Math.max(result.revision, file.revision);
      const { firstKey = key } = result;
      result.firstKey = isLastFile(key) && (!isLastFile(firstKey) || rankOf(key) > rankOf(firstKey)) ? key : firstKey;
    } else if (listed === undefined) {
      this.#others.files++;
      this.#others.bytes += bytes;
      if (this.#others.first.length < maxNamedOthers) this.#others.first.push({ key, bytes, modifiedAtMs });
    }
  }

  end(): Comparison {
    const writes = { committed: this.#writes.committed.digest('hex'), all: this.#writes.all.digest('hex') };
    return { ...this.#result, writes, others: this.#others, fingerprint: this.#hash.digest('hex') };
  }
}
