/** A checkpoint loses its last file first, so that an interrupted deletion leaves none that only looks complete. */
import type { CheckpointLayout } from './contract.ts';
import { type FileRole, fileRoles } from './file-roles.ts';

/** The store does not judge a checkpoint with more files. */
const maxReadAhead = 500_000;
/** The number of objects that one request can delete. */
const batchSize = 1000;

export class DeleteOrder {
  readonly #roleOf: (key: string) => FileRole;
  readonly #staying = new Set<string>();

  constructor(layouts: readonly CheckpointLayout[]) {
    this.#roleOf = fileRoles(layouts);
  }

  /** Regroups a sorted listing. Each batch must be deleted before the next is taken. Versions keep their order. */
  async *batches<T extends { readonly key: string }>(pages: AsyncIterable<readonly T[]> | Iterable<readonly T[]>) {
    const shards: T[] = [];
    for await (const page of pages) {
      const { last = [], other = [] } = Object.groupBy(page, ({ key }) =>
        this.#folderEndedBy(key) ? 'last' : 'other',
      );
      yield* inBatches(last);
      for (const item of other) shards.push(item);
      // The last file of the checkpoint in which the page ends may be on a later page.
      const open = this.#roleOf(page.at(-1)?.key ?? shards.at(-1)?.key ?? '').checkpoints;
      const at = shards.findIndex(({ key }) => open.some(({ path }) => key.startsWith(path)));
      yield* inBatches(shards.splice(0, at < 0 || shards.length > maxReadAhead ? shards.length : at));
    }
    yield* inBatches(shards);
  }

  /** Records that a file could not be deleted. */
  stays(key: string): void {
    const folder = this.#folderEndedBy(key);
    if (folder !== undefined) this.#staying.add(folder);
  }

  /** Whether the file must stay, because the last file of its checkpoint does. */
  isNeeded(key: string): boolean {
    return this.#staying.size > 0 && this.#roleOf(key).checkpoints.some(({ path }) => this.#staying.has(path));
  }

  #folderEndedBy(key: string): string | undefined {
    const of = this.#roleOf(key).last?.of;
    return of === key ? undefined : of;
  }
}

export const lastFileStays = 'kept, because the last file of its checkpoint was not deleted';

function* inBatches<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += batchSize) yield items.slice(at, at + batchSize);
}
