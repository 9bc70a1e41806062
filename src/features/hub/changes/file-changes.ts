/** The changes of a commit. A client that copies a large file does not send its size, so we look it up. */
import type { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { hubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import { findContents } from '../incoming.ts';
import type { HubCall } from '../route.ts';

/** One change to the files. A large file must be in `incoming/` or in an earlier commit. */
export type FileChange =
  | { readonly kind: 'small'; readonly path: string; readonly content: Uint8Array }
  | { readonly kind: 'large'; readonly path: string; readonly sha256: string; readonly size?: number | undefined }
  | { readonly kind: 'deletion'; readonly path: string; readonly of: 'file' | 'folder' };

type LargeChange = FileChange & { readonly kind: 'large' };
type SizedChange = Exclude<FileChange, LargeChange> | (LargeChange & { readonly size: number });
type Sender = Pick<HubCall, 'bucket' | 'may'>;

/** One search may read all commits of the repository, so it serves as many changes as fit into this much memory. */
const maxHeldBytes = 4 * MiB;
const bytesPerChange = 256;

/** Yields the same changes in the same order. Rejects with status 400 if the size of a file cannot be found. */
export async function* withSizes(
  sender: Sender,
  repository: Repository,
  changes: AsyncIterable<FileChange> | Iterable<FileChange>,
): AsyncGenerator<SizedChange> {
  const held: FileChange[] = [];
  let heldBytes = 0;
  for await (const change of changes) {
    if (held.length === 0 && hasSize(change)) {
      yield change;
      continue;
    }
    held.push(change);
    heldBytes += bytesPerChange + change.path.length + (change.kind === 'small' ? change.content.byteLength : 0);
    if (heldBytes < maxHeldBytes) continue;
    yield* await addSizes(sender, repository, held.splice(0));
    heldBytes = 0;
  }
  yield* await addSizes(sender, repository, held);
}

function hasSize(change: FileChange): change is SizedChange {
  return change.kind !== 'large' || change.size !== undefined;
}

async function addSizes(sender: Sender, repository: Repository, changes: readonly FileChange[]) {
  const copies = changes.filter((change): change is LargeChange => !hasSize(change));
  const found = await findContents(sender, repository, copies, { inAllCommits: true });
  const sizes = new Map(copies.map(({ sha256 }, at) => [sha256, found[at]?.size]));
  return changes.map((change): SizedChange => {
    if (change.kind !== 'large') return change;
    const size = change.size ?? sizes.get(change.sha256);
    if (size === undefined) throw missingContent(repository, change);
    return { ...change, size };
  });
}

export function missingContent({ id }: Repository, { path, sha256 }: Omit<LargeChange, 'kind'>): CopysetError {
  const problem = `The content of ${path.slice(0, 1024)} (SHA-256 ${sha256}) is not in ${id}`;
  return hubError('BadRequest', `${problem}, or this key may not read it. Upload the file again`);
}
