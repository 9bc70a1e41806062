/**
 * Finds the current objects that lifecycle rules spare: the revisions of a hub, and the committed checkpoints of a run.
 * Their age does not say whether they are needed, so only `hub prune` and checkpoint rules delete them.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import {
  checkpointField,
  commitsFolder,
  entryOf,
  isMark,
  parseCommitKey,
} from '../../../contracts/checkpoints/commit-keys.ts';
import { foldersAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { hashMetadata, isDocumentKey, isRevisionFileKey } from '../../../contracts/hub/layout.ts';
import type { Kv } from '../../kv/kv.ts';
import type { BucketRecord } from '../records/bucket.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../records/version.ts';
import { scanRecords } from '../stored.ts';

/** The encoded names of a folder's committed checkpoints. If they are `unknown`, all its objects are spared. */
type Names = ReadonlySet<string> | 'unknown';

const maxNames = 100_000;

export class CommittedObjects {
  readonly #kv: Kv;
  readonly #bucket: BucketRecord;
  /** The folders around the last key. Keys come in order, so each folder is read once. */
  readonly #folders = new Map<string, Names>();

  constructor(kv: Kv, bucket: BucketRecord) {
    this.#kv = kv;
    this.#bucket = bucket;
  }

  async has({ key, metadata }: VersionRecord, options: CallOptions): Promise<boolean> {
    if (isDocumentKey(key) || (isRevisionFileKey(key) && metadata[hashMetadata] !== undefined)) return true;
    if (parseCommitKey(key) !== undefined || isMark(key)) return true;
    for (const folder of this.#folders.keys()) if (!key.startsWith(folder)) this.#folders.delete(folder);
    for (const folder of foldersAround(key)) {
      const names = this.#folders.get(folder) ?? (await this.#readNames(folder, options));
      this.#folders.set(folder, names);
      if (names === 'unknown' || names.has(encodeURIComponent(entryOf(folder, key).slice(folder.length)))) return true;
    }
    return false;
  }

  async #readNames(run: string, { signal }: CallOptions): Promise<Names> {
    const names = new Set<string>();
    const range = versionsIn(this.#bucket.id, run + commitsFolder);
    let previousKey: string | undefined;
    for await (const { record } of scanRecords(this.#kv, versionCodec, range, { signal })) {
      const isCurrent = record.key !== previousKey && !record.isDeleteMarker;
      previousKey = record.key;
      if (!isCurrent || parseCommitKey(record.key)?.run !== run) continue;
      const name = record.metadata[checkpointField];
      if (name === undefined || names.size === maxNames) return 'unknown';
      names.add(name);
    }
    return names;
  }
}
