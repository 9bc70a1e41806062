/** Finds the folders that a bucket's checkpoint rules name as runs. It lists only the folders that a `*` stands for. */
import type { CallOptions } from '../../base/async/abort.ts';
import { compareBytes, utf8 } from '../../base/bytes.ts';
import { mayMatchBelow, type Pattern, parsePattern } from '../../base/checkpoints/pattern.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { Kv } from '../../store/kv/kv.ts';

type RunQuery = CallOptions & {
  /** Only the runs that may have a checkpoint with this prefix are found. */
  readonly prefix?: string | undefined;
  /** The search continues after this run. */
  readonly after?: string | undefined;
  /** Also yields the folders above the runs, so that the caller can pause a search that finds none. */
  readonly withParents?: boolean;
};

type Search = RunQuery & { readonly kv: Kv; readonly bucket: BucketRecord };

const foldersPerPage = 100;

/** Yields folders in the order of their keys, each with its final slash. A folder may have no checkpoints. */
export function findRuns(kv: Kv, bucket: BucketRecord, query: RunQuery = {}): AsyncGenerator<string> {
  const patterns = (bucket.checkpointRules ?? []).map(({ pattern }) => parsePattern(pattern));
  const relevant = patterns.filter((pattern) => mayMatchBelow(pattern, query.prefix ?? ''));
  return visit({ ...query, kv, bucket }, '', relevant);
}

async function* visit(search: Search, folder: string, patterns: readonly Pattern[]): AsyncGenerator<string> {
  const { after, prefix = '' } = search;
  const isNew = after === undefined || compareKeys(folder, after) > 0;
  if (!isNew && !after.startsWith(folder)) return;
  if (!folder.startsWith(prefix) && !prefix.startsWith(folder)) return;
  const depth = folder.split('/').length - 1;
  const matching = patterns.filter((pattern) => mayMatchBelow(pattern, folder));
  if (isNew && matching.some(({ folders }) => folders.length === depth || (search.withParents && depth > 0)))
    yield folder;
  const deeper = matching.filter(({ folders }) => folders.length > depth);
  const names = new Set(deeper.map(({ folders }) => folders[depth]));
  const children = names.has('*')
    ? listChildren(search, folder)
    : [...names].map((name) => `${folder}${name}/`).sort(compareKeys);
  for await (const child of children) yield* visit(search, child, deeper);
}

async function* listChildren(search: Search, folder: string): AsyncGenerator<string> {
  const { kv, bucket, prefix = '', signal } = search;
  const only = childToward(folder, prefix);
  if (only !== undefined) {
    yield only;
    return;
  }
  const unfinished = childToward(folder, search.after ?? '');
  if (unfinished !== undefined) yield unfinished;
  const query = { prefix: prefix.startsWith(folder) ? prefix : folder, delimiter: '/', limit: foldersPerPage };
  for (let after = unfinished ?? ''; ; ) {
    const { commonPrefixes, next } = await listKeys(kv, bucket, { ...query, after }, { signal });
    yield* commonPrefixes;
    if (next === undefined) return;
    after = next;
  }
}

/** Returns the subfolder of `folder` that contains `key`, if there is one. */
function childToward(folder: string, key: string): string | undefined {
  const slash = key.startsWith(folder) ? key.indexOf('/', folder.length) : -1;
  return slash < 0 ? undefined : key.slice(0, slash + 1);
}

function compareKeys(left: string, right: string): number {
  return compareBytes(utf8(left), utf8(right));
}
