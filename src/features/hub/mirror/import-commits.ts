/** Completes the commits of a repository that is being imported. Equal files are fetched once, and then copied. */
import { filtering } from '../../../base/async/computation.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { computeInSteps, mapInSteps } from '../../../base/async/steps.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import { printName } from '../../../contracts/hub/browse.ts';
import { type Commit, type HubFile, hashOf, maxFiles } from '../../../contracts/hub/documents.ts';
import type { ImportProgress } from '../../../contracts/hub/intake.ts';
import { commitKey, hashMetadata, type RepositoryPlace, revisionPrefix } from '../../../contracts/hub/layout.ts';
import { bytesPerFile } from '../changes/memory.ts';
import { copyFile } from '../changes/prefix.ts';
import { inParallel } from '../changes/removal.ts';
import { hubError } from '../errors.ts';
import { objectsBelow } from '../listings.ts';
import type { HubCall } from '../route.ts';
import { askMirror } from './contract.ts';
import type { PastCommit } from './history.ts';
import { missingFiles } from './stored-files.ts';

/** This is the share of the mirror's slots that one access key has. */
const fetchesAtOnce = { ...inParallel, atOnce: 8 };

export class ImportedCommits {
  /** The bytes that have been fetched, or that a dry run would have fetched. */
  fetchedBytes = 0;
  readonly #call: HubCall;
  readonly #place: RepositoryPlace;
  readonly #progress: ImportProgress;
  readonly #isDryRun: boolean;
  /** The key of a stored file, by its hash. A file that has been forgotten is only fetched again. */
  readonly #sources = new BoundedMap<string, string>(maxFiles);

  constructor(call: HubCall, place: RepositoryPlace, progress: ImportProgress, isDryRun: boolean) {
    this.#call = call;
    this.#place = place;
    this.#progress = progress;
    this.#isDryRun = isDryRun;
  }

  /** Notes the files that the mirror has of a commit, so that no other commit fetches them. */
  async noteStored(id: string): Promise<void> {
    for await (const { key, metadata } of objectsBelow(this.#call.bucket, revisionPrefix(this.#place, id))) {
      const hash = metadata[hashMetadata];
      if (hash !== undefined) this.#sources.set(hash, key);
    }
  }

  /**
   * Stores the missing files of a commit, and then its document, so that a failure adds no incomplete commit. Without
   * `past`, the commit is one that only the mirror still has. Resolves with the number of its files.
   */
  async complete(id: string, past: PastCommit | undefined): Promise<number> {
    const [call, place] = [this.#call, this.#place];
    const known = await call.bucket.readCommit(place, id);
    const files = known?.files ?? (await askMirror(call, 'listFiles', { name: place, revision: id }, 'import'));
    using _ = await call.memory.acquireMore(bytesPerFile * (1 + files.length), call);
    await this.#store(id, await missingFiles(call.bucket, place, { id, files })).catch((error: unknown) => {
      throw refusalOf(error) === undefined ? error : this.#isGone(error as Error, known);
    });
    if (past === undefined || this.#isDryRun) return files.length;
    if (known?.title === past.title && known.parent === past.parent) return files.length;
    await call.require('s3:PutObject', commitKey(place, id));
    // Git takes the date from the author's machine, and every later commit would have to be newer than this one.
    const createdAt = new Date(Math.max(0, Math.min(call.clock.wallMs(), Date.parse(past.createdAt)))).toISOString();
    await call.bucket.writeCommit(place, { ...known, format: 1, ...past, createdAt, files });
    return files.length;
  }

  async #store(commit: string, missing: readonly HubFile[]): Promise<void> {
    const { options } = this.#call.bucket;
    const first = new Map<string, HubFile>();
    await mapInSteps(missing, (file) => this.#sources.has(hashOf(file)) || first.getOrInsert(hashOf(file), file));
    const bytes = first.values().reduce((sum, { size }) => sum + size, 0);
    Object.assign(this.#progress, { bytes, doneBytes: 0 });
    await eachBounded(first.values(), fetchesAtOnce, (file) => this.#fetch(commit, file), options);
    if (this.#isDryRun) return;
    const others = await computeInSteps(filtering(missing, (file) => first.get(hashOf(file)) !== file));
    await eachBounded(others, inParallel, (file) => this.#copy(commit, file), options);
  }

  async #fetch(commit: string, file: HubFile): Promise<void> {
    const [call, place] = [this.#call, this.#place];
    const key = revisionPrefix(place, commit) + file.path;
    if (!this.#isDryRun) await call.require('s3:PutObject', key);
    let knownBytes = 0;
    for (let isStored = this.#isDryRun; !isStored;) {
      const state = await askMirror(call, 'fetch', { place, commit, file, knownBytes }, 'import');
      isStored = state === 'stored';
      const bytes = typeof state === 'string' ? (isStored ? file.size : 0) : state.bytes;
      this.#progress.doneBytes += bytes - knownBytes;
      knownBytes = bytes;
    }
    this.fetchedBytes += file.size;
    this.#sources.set(hashOf(file), key);
  }

  async #copy(commit: string, file: HubFile): Promise<void> {
    const call = this.#call;
    const [source, key] = [this.#sources.get(hashOf(file)), revisionPrefix(this.#place, commit) + file.path];
    await call.require('s3:PutObject', key);
    const unlessChanged = (error: unknown) => (isCopysetError(error, 'format.damaged') ? false : Promise.reject(error));
    const isReadable = source !== undefined && (await call.may('s3:GetObject', source));
    if (isReadable && (await copyFile(call.bucket, file, { source, key }).catch(unlessChanged)))
      this.#sources.set(hashOf(file), key);
    else await this.#fetch(commit, file);
  }

  /** The owner of a repository can delete large files from its history. */
  #isGone({ message }: Error, known: Commit | undefined): Error {
    const prune = sh`copyset hub prune ${printName(this.#place)} --keep 0 --bucket ${this.#call.bucket.name}`;
    const advice = known === undefined ? '' : `remove the mirror's incomplete commits with \`${prune}\`, and `;
    return hubError('BadRequest', `${message}. If that file is gone, ${advice}import fewer commits with --depth`);
  }
}
