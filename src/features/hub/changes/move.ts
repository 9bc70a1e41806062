/**
 * Gives a repository another name or visibility. Both are part of its keys, so all its objects are copied, while
 * clients keep reading and committing. The source is deleted only after the target has every commit.
 *
 * 1. A placeholder takes the target's key. It has `isDeleted`, so it is not served, and lists the commits as unlisted.
 *    If the server dies, leftovers.ts removes the copies like those of a deleted repository.
 * 2. The shared folders are copied, and then the commits with their ids. If the source has changed meanwhile, steps 1
 *    and 2 are repeated.
 * 3. One conditional write turns the placeholder into the repository. Its `movedFrom` has the source's ETag.
 * 4. The source is deleted, if it still has that ETag. Otherwise the target is brought up to date first, which is
 *    possible as long as nobody has changed it.
 *
 * If the server dies between steps 3 and 4, both repositories are complete, and the same request finishes the move.
 */
import { eachBounded } from '../../../base/async/promises.ts';
import { deadline } from '../../../base/clock.ts';
import { type CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { commitOfRevision, type RepositoryDocument } from '../../../contracts/hub/documents.ts';
import {
  commitKey,
  listKey,
  type RepositoryPlace,
  repositoryKey,
  repositoryPrefix,
  revisionPrefix,
  sharedPrefix,
} from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';
import { orMissing, type Repository } from '../hub-bucket.ts';
import { commitIds, objectsBelow, sharedFolders } from '../listings.ts';
import { deleteRepository } from './discard.ts';
import { finishRemovals, inParallel } from './removal.ts';
import { newCommitId, readAgain, refuseMirror, tooManyChanges, type Writer } from './repository.ts';
import { runningFolders } from './uses.ts';

/** Each round copies only the commits that were made during the one before. */
const maxRounds = 20;
const cleanupMs = 60_000;

/** Whether a move from `from` has created this repository or placeholder. */
export function wasMovedFrom({ document }: Repository, from: RepositoryPlace): boolean {
  return document.movedFrom?.prefix === repositoryPrefix(from);
}

/** The sender must be allowed to read and delete every object of the source, and to write its copy. */
export async function moveRepository(writer: Writer, from: RepositoryPlace, to: RepositoryPlace): Promise<void> {
  await writer.require('s3:PutObject', repositoryKey(from), repositoryKey(to));
  await writer.require('s3:DeleteObject', repositoryKey(from));
  const move = new Move(writer, from, to);
  try {
    for (let rounds = 0; rounds < maxRounds; rounds++) if (await move.tryRound()) return;
    throw tooManyChanges(from);
  } catch (error) {
    // Whatever this cleanup misses is removed later as a leftover.
    await move.removeUnlessVisible().catch(throwIfBug);
    throw error;
  }
}

class Move {
  readonly #writer: Writer;
  readonly #from: RepositoryPlace;
  readonly #to: RepositoryPlace;
  /** The commits that may have objects in the target. */
  readonly #begun = new Set<string>();
  /** The keys of the documents that were copied after all their files, with the ETags that they had. */
  readonly #copied = new Map<string, string | undefined>();
  /** Identifies the placeholder into which the commits were copied. */
  #attempt: string | undefined;

  constructor(writer: Writer, from: RepositoryPlace, to: RepositoryPlace) {
    this.#writer = writer;
    this.#from = from;
    this.#to = to;
  }

  /** Resolves with true when the move is complete, and with false if another change came between its steps. */
  async tryRound(): Promise<boolean> {
    const { bucket } = this.#writer;
    const source = await readAgain(bucket, this.#from);
    refuseMirror(source);
    const target = await this.#readTarget(source);
    if (target === undefined || target.document.isDeleted || target.document.movedFrom?.etag !== source.etag)
      return await this.#copyAndPublish(source, target).then(() => false);
    try {
      await deleteRepository(this.#writer, this.#from, source.etag);
    } catch (error) {
      if (isCopysetError(error, 'precondition_failed')) return false;
      throw error;
    }
    if (target.document.unlisted?.length) await finishRemovals(this.#writer, this.#to);
    return true;
  }

  /** Rejects if the target's key has a repository that this move must not replace. */
  async #readTarget(source: Repository): Promise<Repository | undefined> {
    const target = await this.#writer.bucket.readRepository(this.#to);
    if (target === undefined) return undefined;
    const { createdAt, changes, movedFrom } = target.document;
    if (!wasMovedFrom(target, source) || createdAt !== source.document.createdAt) throw targetExists(target);
    if (changes === undefined || (movedFrom?.etag === source.etag && !target.document.isDeleted)) return target;
    const both = [source, target].map((each) => `s3://${this.#writer.bucket.name}/${repositoryPrefix(each)}`);
    throw hubError(
      'Conflict',
      `Both ${both.join(' and ')} have changed since a move was interrupted. Delete one of them`,
    );
  }

  async #copyAndPublish(source: Repository, found: Repository | undefined): Promise<void> {
    const { bucket, clock, random } = this.#writer;
    const stored = await Array.fromAsync(commitIds(bucket, source));
    const ids = new Set(stored.filter((id) => commitOfRevision(source.document, id) === id));
    const attempt = found?.document.movedFrom?.attempt ?? newCommitId({ random });
    // Another placeholder may have been removed together with its copies.
    if (attempt !== this.#attempt) this.#copied.clear();
    this.#attempt = attempt;
    for (const id of [...ids, ...(found?.document.unlisted ?? []).map(({ commit }) => commit)]) this.#begun.add(id);
    const since = new Date(clock.wallMs()).toISOString();
    const movedFrom = { prefix: repositoryPrefix(source), etag: source.etag, attempt, since };
    let target = found;
    if (target === undefined || target.document.isDeleted) {
      const unlisted = [...this.#begun].map((commit) => ({ commit, since }));
      const placeholder = { ...emptyDocument(source.document.createdAt), movedFrom, unlisted };
      if (!(await bucket.writeRepository(target ?? this.#to, placeholder))) return;
      target = await bucket.readRepository(this.#to);
      if (target?.document.movedFrom?.attempt !== attempt || target.document.changes !== undefined) return;
    }
    const folders = await sharedFolders(bucket, source);
    // A commit that has begun since the source was read may still add files to its folder.
    for (const folder of folders.difference(runningFolders(await readAgain(bucket, source))))
      await this.#copyListed(sharedPrefix(source, folder), listKey(source, folder));
    for (const id of ids) await this.#copyListed(revisionPrefix(source, id), commitKey(source, id));
    if ((await readAgain(bucket, source)).etag !== source.etag) return;
    // These commits were pruned in the source while they were being copied.
    const unlisted = [...this.#begun.difference(ids)].map((commit) => ({ commit, since, isDiscarded: true }));
    await bucket.writeRepository(target, { ...source.document, movedFrom, unlisted, changes: undefined });
  }

  /**
   * Copies the files below a prefix, and then their document, as a new commit does. An object that is missing was
   * pruned, or was deleted over S3.
   */
  async #copyListed(prefix: string, documentKey: string): Promise<void> {
    const { bucket, require } = this.#writer;
    const copy = async ({ key }: { readonly key: string }) => {
      const to = {
        bucket: bucket.name,
        key: repositoryPrefix(this.#to) + key.slice(repositoryPrefix(this.#from).length),
      };
      await require('s3:GetObject', key);
      await require('s3:DeleteObject', key);
      await require('s3:PutObject', to.key);
      await orMissing(bucket.store.copy({ bucket: bucket.name, key }, to, bucket.options));
    };
    // A document changes when its prefix has been filled, and the copy must then have the new files too.
    for (let rounds = 0; rounds < maxRounds; rounds++) {
      const etag = (await orMissing(bucket.store.head(bucket.name, documentKey, bucket.options)))?.etag;
      if (this.#copied.has(documentKey) && (etag === undefined || etag === this.#copied.get(documentKey))) return;
      await eachBounded(objectsBelow(bucket, prefix), inParallel, copy, bucket.options);
      await copy({ key: documentKey });
      this.#copied.set(documentKey, etag);
    }
    throw tooManyChanges(this.#from);
  }

  /** Removes the copies, but never those of a target that was published: the source may be gone already. */
  async removeUnlessVisible(): Promise<void> {
    if (this.#begun.size === 0) return;
    const { clock } = this.#writer;
    using limit = deadline(clock, cleanupMs, 'removing a failed move');
    const bucket = this.#writer.bucket.withSignal(limit.signal);
    const target = await bucket.readRepository(this.#to);
    if (target === undefined) {
      // The placeholder was removed while this request was still copying.
      const since = new Date(clock.wallMs()).toISOString();
      const unlisted = [...this.#begun].map((commit) => ({ commit, since, isDiscarded: true }));
      if (!(await bucket.writeRepository(this.#to, { ...emptyDocument(since), unlisted }))) return;
    } else if (!target.document.isDeleted || target.document.movedFrom?.attempt !== this.#attempt) return;
    await finishRemovals({ ...this.#writer, bucket }, this.#to);
  }
}

function emptyDocument(createdAt: string): RepositoryDocument {
  return { format: 1, createdAt, isDeleted: true, branches: [], tags: [] };
}

export function targetExists({ id, document }: Repository): CopysetError {
  const state = document.isDeleted ? 'is still being deleted or moved. Wait, or delete it again' : 'already exists';
  return hubError('Conflict', `${id} ${state}`);
}
