/**
 * Keeps last files, such as `_SUCCESS`, last at a target. Keys are copied in any order, so a last file asks what the
 * target still lacks just before it is written. Nothing is stored for that, and so it also holds in a scan and after a
 * restart. It waits only for other last files of a lower rank, so no two files wait for each other.
 */
import { eachBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { isLastFile, parentFolder, rankOf } from '../../contracts/checkpoints/last-files/names.ts';
import { findCurrent } from '../../store/catalog/find-version.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { Backlog } from './backlog.ts';
import { type CopyContext, type SkipReason, versionOf } from './key-copy.ts';

type Search = CopyContext & {
  readonly backlog: Backlog;
  /** Whether to confirm the records of copies at the target, as in a scan, which may be due to lost objects. */
  readonly asksTarget: boolean;
  /** When the copy of the last file was first tried. */
  readonly triedAtMs: number;
};

const keysPerPage = 1000;
const inspection = { atOnce: 8, maxBytes: 8, bytesOf: () => 1 };
const never = Number.POSITIVE_INFINITY;

/** Says why the file must not be written yet. The files for which it waits are added to the backlog. */
export async function findSkipReason(search: Search, last: VersionRecord): Promise<SkipReason | undefined> {
  if (!isLastFile(last.key)) return undefined;
  const { backlog, target } = search;
  const found: { waitsFor?: string; uncopied?: string } = {};
  const inspect = async ({ key, bytes }: Pick<VersionRecord, 'key' | 'bytes'>) => {
    const follows = isLastFile(key) && rankOf(key) >= rankOf(last.key);
    if (follows || key.endsWith('/') || !key.startsWith(target.prefix)) return;
    const state = await stateAtTarget(search, key, last);
    if (state === 'uncopied') found.uncopied = key;
    if (state !== 'due') return;
    if (!backlog.has(key)) backlog.add(key, { sinceMs: never, revision: never, bytes });
    found.waitsFor = key;
  };
  const mayEnd = () => found.waitsFor !== undefined && backlog.isFull;
  await eachBounded(filesBelow(search, parentFolder(last.key), mayEnd), inspection, inspect, search);
  const { waitsFor, uncopied } = found;
  if (waitsFor !== undefined) return { waitsFor };
  if (uncopied !== undefined) return { problem: `it marks its folder as complete, and ${uncopied} is not copied` };
  // If the folder was deleted meanwhile, its listing has missed files.
  const now = await findObject(search, last.key);
  return now !== undefined && versionOf(now) === versionOf(last) ? undefined : { waitsFor: undefined };
}

async function stateAtTarget(search: Search, key: string, last: VersionRecord) {
  const { ledger, destination, asksTarget, triedAtMs } = search;
  const [file, { copy, retry }] = await Promise.all([findObject(search, key), ledger.read(key)]);
  if (file === undefined) return 'deleted';
  if (retry?.problem !== undefined) return 'uncopied';
  // A folder may never stop changing. So any copy of a later file will do, and the newest files need none.
  const isLater = file.modifiedAtMs > last.modifiedAtMs;
  if (isLater && file.modifiedAtMs > triedAtMs) return 'too new';
  if (isLater ? copy?.origin === undefined : copy?.version !== versionOf(file)) return 'due';
  return asksTarget && (await destination.find(file.key, undefined)) === undefined ? 'due' : 'copied';
}

async function findObject({ kv, bucket, signal }: Search, key: string): Promise<VersionRecord | undefined> {
  const current = (await findCurrent(kv, bucket, key, { signal })).current?.record;
  return current?.isDeleteMarker ? undefined : current;
}

async function* filesBelow({ kv, bucket, clock, signal }: Search, prefix: string, mayEnd: () => boolean) {
  const steps = new Steps(clock);
  for (let after: string | undefined = ''; after !== undefined;) {
    const page = await listKeys(kv, bucket, { prefix, delimiter: '', after, limit: keysPerPage }, { signal });
    for (const file of page.versions) {
      if (steps.isPauseDue()) await steps.pause({ signal });
      if (mayEnd()) return;
      yield file;
    }
    after = page.next;
  }
}
