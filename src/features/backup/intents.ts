/**
 * An *intent* is a snapshot's document in the folder `pending`. A backup writes it before it checks for the last time
 * that its files are neither retired nor missing. So either that check sees a pruning's list, or the pruning sees the
 * intent.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { dayMs } from '../../base/units.ts';
import { idOfDocument } from './repository/documents.ts';
import type { Repository } from './repository.ts';
import { type StoredSnapshot, snapshotCodec } from './snapshot.ts';

const readsAtOnce = 16;
/** A backup that has not written its snapshot after this time is taken to have failed. */
const maxAgeMs = 7 * dayMs;

export async function writeIntent({ documents }: Repository, snapshot: StoredSnapshot, options: CallOptions) {
  await documents.write(`pending/${snapshot.id}`, snapshotCodec.encode(snapshot), options);
}

/** Call this before reading the snapshots, because an intent disappears after its snapshot has appeared. */
export async function readIntents(repository: Repository, options: CallOptions): Promise<StoredSnapshot[]> {
  const names = [...(await repository.documents.list('pending', options)).keys()];
  const intents = await mapBounded(names, readsAtOnce, (name) => readIntent(repository, name, options));
  return intents.filter((intent) => intent !== undefined);
}

async function readIntent({ documents }: Repository, name: string, options: CallOptions) {
  const { content } = await documents.read(name, options);
  return content && snapshotCodec.decode(content);
}

/** Removes the intents that are `published`, old or damaged. Resolves with the ids of the others. */
export async function removeEndedIntents(
  repository: Repository,
  { published, nowMs }: { readonly published: ReadonlySet<string>; readonly nowMs: number },
  options: CallOptions,
): Promise<Set<string>> {
  const { documents } = repository;
  const left = new Set<string>();
  await mapBounded([...(await documents.list('pending', options)).keys()], readsAtOnce, async (name) => {
    const intent = published.has(idOfDocument(name)) ? undefined : await readIntent(repository, name, options);
    if (intent !== undefined && nowMs - (intent.laterMs ?? intent.orderMs) < maxAgeMs) left.add(intent.id);
    else await documents.delete(name, options);
  });
  return left;
}
