/**
 * Deletes packs and segments while other stores may be backing up and pruning. The storage has no locks, so each step
 * of a sweep does this:
 *
 * 1. It writes a list that retires the files.
 * 2. It reads the intents, the snapshots, all retired lists and the listing of the packs, in that order.
 * 3. It spares the segments that an intent or a snapshot names, and the packs with a needed block that is intact in no
 *    unretired pack. It deletes the others.
 *
 * A backup that has missed the list in step 1 had written its intent before, so step 2 finds that or the snapshot. Of
 * two prunings that each count on the other's copy of a block, at least one sees the other's list.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import { readIntents } from './intents.ts';
import type { NeededFiles } from './needed-files.ts';
import type { Pack } from './repository/block-index.ts';
import { idOfDocument } from './repository/documents.ts';
import type { BlockReader } from './repository/packs.ts';
import { tagBytes } from './repository/seal.ts';
import type { Repository } from './repository.ts';
import type { WriteAccess } from './write-access.ts';

/** The list of a small step fits into the reserve of a full repository. */
const filesPerStep = { usual: 100_000, small: 500 };
const deletesAtOnce = 16;

type SweepOptions = CallOptions & {
  /** Skips step 1, which is safe only if no other store uses the repository. */
  readonly force?: boolean | undefined;
};

export function overtaken({ files }: Repository): CopysetError {
  return new CopysetError('conflict', `The pruning has stopped, because another job is changing ${files.url}`, {
    details: { hint: 'try again later, and give each store a backup-url of its own' },
  });
}

export class Sweep {
  /** The size of the garbage in the deleted packs. */
  freedBytes = 0;
  /** Whether another job has added, retired or deleted a pack since the sweep began. */
  isDisturbed = false;
  readonly #repository: Repository;
  readonly #access: WriteAccess;
  readonly #needed: NeededFiles;
  readonly #call: CallOptions;
  readonly #writesLists: boolean;

  constructor(repository: Repository, access: WriteAccess, needed: NeededFiles, { force, signal }: SweepOptions) {
    this.#repository = repository;
    this.#access = access;
    this.#needed = needed;
    this.#call = { signal };
    this.#writesLists = force !== true;
  }

  /** `ids` name packs, and the `segments` among them. */
  async remove(ids: readonly string[], segments: ReadonlySet<string> = new Set()): Promise<void> {
    for (let at = 0; at < ids.length;) {
      const step = await this.#retire(ids.slice(at, at + filesPerStep.usual));
      await this.#readNeeds();
      await this.#access.commit();
      await this.#deleteUnneeded(new Set(step), segments);
      at += step.length;
    }
  }

  /** Copies the needed blocks out of the packs, and removes them. One with a needed block that cannot be read stays. */
  async repack(sparse: readonly Pack[]): Promise<void> {
    const [{ packs }, needed] = [this.#repository, this.#needed];
    const [reader, writer] = [packs.reader(this.#call), packs.writer(this.#call)];
    const emptied: string[] = [];
    try {
      for (const pack of sparse) {
        // Counting also notices a name that the scratch file has lost.
        let copiedBytes = 0;
        for (const name of needed.namesIn(pack)) {
          const block = await reader.read(name);
          if (block === undefined) continue;
          copiedBytes += block.byteLength + tagBytes;
          await writer.add(name, block);
        }
        if (copiedBytes === needed.bytesIn(pack)) emptied.push(pack.id);
      }
      await writer.flush();
    } finally {
      await writer.settled();
    }
    await this.remove(emptied);
  }

  /** Removes the lists whose files are gone. */
  async finish(): Promise<void> {
    const { retired, packs, documents } = this.#repository;
    // The lists of other jobs were read before the last listing of the packs, and so before this one.
    const segments = (await documents.list('catalog', this.#call)).keys().map(idOfDocument);
    await retired.removeFinished(new Set([...packs.sizes().keys(), ...segments]), this.#call);
  }

  /** Step 1. Resolves with the files that it has retired, which are only the first ones in a full repository. */
  async #retire(ids: readonly string[]): Promise<readonly string[]> {
    const repository = this.#repository;
    if (!this.#writesLists) return ids;
    try {
      await repository.retired.add(ids, this.#call);
      return ids;
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error;
      const first = ids.slice(0, filesPerStep.small);
      await repository.releaseReserve(this.#call);
      await repository.retired.add(first, this.#call);
      return first;
    }
  }

  /** Step 2. */
  async #readNeeds(): Promise<void> {
    const [repository, call] = [this.#repository, this.#call];
    const intents = await readIntents(repository, call);
    const { snapshots, damaged } = await repository.snapshots(call);
    await this.#refresh();
    if (damaged.length + (await this.#needed.mark(snapshots, call)).length > 0) throw overtaken(repository);
    // A backup whose files are gone fails its own check. But another pruning may only have moved its manifests.
    if ((await this.#needed.mark(intents, call)).length > 0 && (await this.#refresh())) throw overtaken(repository);
  }

  async #refresh(): Promise<boolean> {
    const hasChanged = await this.#repository.packs.refresh({ ...this.#call, isQuick: true });
    this.#repository.requireIntactLists();
    this.isDisturbed ||= hasChanged;
    return hasChanged;
  }

  /** Step 3. */
  async #deleteUnneeded(doomed: ReadonlySet<string>, segments: ReadonlySet<string>): Promise<void> {
    const [{ documents, files, packs }, needed, call] = [this.#repository, this.#needed, this.#call];
    const [reader, sizes] = [packs.reader(call), packs.sizes()];
    const deletePack = async (id: string, bytes: number) => {
      if (await this.#isNeeded({ id, bytes }, doomed, reader)) return;
      await files.delete(packs.nameOf(id), call);
      packs.forget(id);
      this.freedBytes += bytes - needed.bytesIn({ id });
    };
    await mapBounded([...doomed], deletesAtOnce, async (id) => {
      const bytes = sizes.get(id);
      if (bytes !== undefined) await deletePack(id, bytes);
      else if (segments.has(id) && !needed.segments.has(id)) await documents.delete(`catalog/${id}`, call);
    });
  }

  /** The pack's own index says what it has, because the local one cannot be searched by pack. */
  async #isNeeded({ id, bytes }: Pick<Pack, 'id' | 'bytes'>, doomed: ReadonlySet<string>, reader: BlockReader) {
    const { packs, clock } = this.#repository;
    const own = await packs.readIndex(id, bytes, this.#call);
    if (own === undefined) return packs.failing.has(id);
    const steps = new Steps(clock);
    for (const { name } of own.entries) {
      if (steps.isPauseDue()) await steps.pause(this.#call);
      if (this.#needed.hasBlock(name) && !(await this.#hasLastingCopy(name, doomed, reader))) return true;
    }
    return false;
  }

  async #hasLastingCopy(name: BlockName, doomed: ReadonlySet<string>, reader: BlockReader): Promise<boolean> {
    const { index, retired } = this.#repository;
    for (const location of index.find(name)) {
      const { id } = location.pack;
      if (retired.has(id) || doomed.has(id)) continue;
      if ((await reader.readAt(location)) !== undefined) return true;
    }
    return false;
  }
}
