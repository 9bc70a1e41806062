/**
 * `mv` deletes the checkpoints of a run when all of them have arrived, and their last files first. The source would
 * otherwise have a last file without shards, or lose the higher steps that a second attempt must write again.
 */
import { mapBounded } from '../../../base/async/promises.ts';
import type { CopyTurn } from '../../../base/checkpoints/copy-order.ts';
import { type FileRole, fileRoles, parentFolder } from '../../../base/checkpoints/file-roles.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import type { CopySource } from './source-checks.ts';

/** `isOrdered` says that the deletion must not overtake an earlier one. */
export type RemoveSource = (how: { readonly isOrdered: boolean }) => Promise<void>;

type HeldFile = { readonly name: string; readonly isLast: boolean; remove?: RemoveSource };

/** Beyond this number, single objects are taken for a data set, and their sources are deleted at once. */
const maxSingleObjects = 100_000;

export class MovedCheckpoints {
  readonly #roleOf: (name: string) => FileRole;
  /** Set if the source is a single checkpoint, which may get any name in the target. */
  readonly #root: string | undefined;
  readonly #files = new Map<string, HeldFile>();
  readonly #checkpoints = new Map<string, HeldFile[]>();
  readonly #failedRuns = new Set<string>();

  constructor({ prefix, layouts }: CopySource) {
    const roleOf = fileRoles(layouts);
    this.#roleOf = (name) => roleOf(prefix + name);
    this.#root = roleOf(prefix).checkpoints.find(({ path }) => path === prefix)?.path;
  }

  /** Call this before a file is copied. Returns whether it belongs to a checkpoint. */
  begin(name: string, turn: CopyTurn): boolean {
    const checkpoint = turn.checkpoint ?? this.#root;
    if (checkpoint === undefined) return false;
    const isTooMany = !checkpoint.endsWith('/') && this.#checkpoints.size >= maxSingleObjects;
    if (isTooMany) return false;
    if (turn.checkpoint !== undefined && !turn.hasLastFile) return true;
    const file = { name, isLast: turn.isLastFile || this.#roleOf(name).last !== undefined };
    this.#files.set(name, file);
    getOrCreate(this.#checkpoints, checkpoint, () => []).push(file);
    return true;
  }

  fail({ checkpoint = this.#root }: CopyTurn): void {
    if (checkpoint !== undefined) this.#failedRuns.add(parentFolder(checkpoint));
  }

  /** Deletes a source that has been copied, now or in `finish`. */
  async delete(name: string, remove: RemoveSource): Promise<void> {
    const file = this.#files.get(name);
    if (file === undefined) await remove({ isOrdered: false });
    else file.remove = remove;
  }

  /** Returns how many checkpoints stay because of errors. */
  async finish(atOnce: number, onFailure: (name: string, error: unknown) => void): Promise<number> {
    const tryRemove = async ({ name, remove }: HeldFile) => {
      try {
        await remove?.({ isOrdered: true });
        return true;
      } catch (error) {
        onFailure(name, error);
        return false;
      }
    };
    const shards: HeldFile[][] = [];
    await mapBounded([...this.#checkpoints], atOnce, async ([path, files]) => {
      if (this.#failedRuns.has(parentFolder(path))) return;
      for (const file of files.filter(({ isLast }) => isLast).reverse()) if (!(await tryRemove(file))) return;
      shards.push(files.filter(({ isLast }) => !isLast));
    });
    await mapBounded(shards.flat(), atOnce, tryRemove);
    return this.#checkpoints.size - shards.length;
  }
}
