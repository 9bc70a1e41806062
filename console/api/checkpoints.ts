/** The checkpoint rules of a bucket, and the checkpoints as the server judges them. */
import type { UseQueryResult } from '@tanstack/react-query';
import { mapBounded } from '../../src/base/async/promises.ts';
import { CopysetError } from '../../src/base/errors.ts';
import { markKey } from '../../src/contracts/checkpoints/commit-keys.ts';
import {
  type CheckpointPage,
  type CheckpointProgress,
  type CheckpointRule,
  keepTag,
} from '../../src/contracts/checkpoints/contract.ts';
import { type Cursor, getTags, type Listing, listObjects, type ObjectRef, putTags } from './objects.ts';
import { s3, useS3 } from './s3.ts';

const rulesQuery = { 'copyset-checkpoint-rules': '' };
/** The server reads every file of a run to judge it, so the console asks seldom and for few pages. */
const everyMs = 15_000;
const maxPages = 3;
const atHome = { 'x-copyset-read': 'home' };
const homeTimeoutMs = 5000;
const tagsAtOnce = 4;

export function useCheckpointRules(bucket: string): UseQueryResult<readonly CheckpointRule[]> {
  return useS3({ action: 's3:GetLifecycleConfiguration', bucket }, 'checkpoint rules', async (signal) => {
    const response = await s3('GET', { bucket, query: rulesQuery, signal });
    return ((await response.json()) as { readonly rules: readonly CheckpointRule[] }).rules;
  });
}

export async function removeCheckpointRule(bucket: string, pattern: string): Promise<void> {
  await s3('DELETE', { bucket, query: { ...rulesQuery, pattern } });
}

export type CheckpointListing = CheckpointPage & {
  /** Set if the bucket is replicated and its home did not answer, so that this site has said what it has. */
  readonly isHomeSilent: boolean;
};

/**
 * Lists the runs at and below a folder. If this site finds none, that costs one request, which is not repeated until
 * the folder has commits. The runs of a replicated bucket are read again from its home, which alone knows all sites.
 * `next` is set if there may be more.
 */
export function useCheckpoints(
  bucket: string,
  prefix: string,
  { enabled, hasCommits }: { readonly enabled: boolean; readonly hasCommits: boolean },
): UseQueryResult<CheckpointListing> {
  const load = (signal: AbortSignal) => loadCheckpoints(bucket, prefix, signal);
  return useS3({ action: 's3:ListBucket', bucket, prefix }, ['checkpoints', hasCommits], load, {
    enabled,
    everyMs,
    repeatsIf: ({ runs }) => runs.length > 0,
  });
}

export async function loadCheckpoints(bucket: string, prefix: string, signal: AbortSignal): Promise<CheckpointListing> {
  const list = async (headers: Record<string, string>, until: AbortSignal): Promise<CheckpointListing> => {
    const pages: CheckpointPage[] = [];
    let next: string | undefined;
    do {
      const query = { 'copyset-checkpoints': '', prefix, after: next };
      const page = (await (await s3('GET', { bucket, query, headers, signal: until })).json()) as CheckpointPage;
      pages.push(page);
      next = page.next;
    } while (next !== undefined && pages.length < maxPages && pages.some(({ runs }) => runs.length > 0));
    const [runs, checkpoints] = [pages.flatMap((page) => page.runs), pages.flatMap((page) => page.checkpoints)];
    return { runs, checkpoints, next, isHomeSilent: false };
  };
  const own = await list({}, signal);
  const isReplicated =
    own.checkpoints.some(({ durableIn }) => durableIn.length > 0) ||
    own.runs.some(({ latest }) => latest.outcome === 'ask-home');
  if (!isReplicated) return own;
  return await list(atHome, AbortSignal.any([signal, AbortSignal.timeout(homeTimeoutMs)])).catch(() => ({
    ...own,
    isHomeSilent: true,
  }));
}

/** Does what `copyset checkpoint keep` does. `key` is that of the checkpoint's object, or its folder. */
export async function setKept({ bucket, key }: ObjectRef, isKept: boolean, signal: AbortSignal): Promise<void> {
  const tag = async (file: { readonly key: string }) => {
    const object = { bucket, key: file.key };
    const tags = await getTags(object, signal);
    const others = tags.filter(({ Key }) => Key !== keepTag);
    if (isKept) await putTags(object, [...others, { Key: keepTag, Value: 'true' }]);
    else if (others.length < tags.length) await putTags(object, others);
  };
  const mark = { bucket, key: markKey(key), signal };
  if (isKept) {
    const query = { 'copyset-checkpoints': '', prefix: key, view: 'one' };
    const response = await s3('GET', { bucket, query, headers: atHome, signal });
    const { firstKey, problemOfKeeping } = (await response.json()) as CheckpointProgress;
    if (firstKey === undefined) throw new CopysetError('not_found', 'The files of this checkpoint have been deleted.');
    if (problemOfKeeping !== undefined) throw new CopysetError('request.invalid', problemOfKeeping);
    await tag({ key: firstKey });
    await s3('PUT', mark);
    return;
  }
  // Any file may have the tag. The tags go first, because the store would turn them into a mark again.
  for (let after: Cursor | undefined = {}; after !== undefined;) {
    const page: Listing = await listObjects({ bucket, prefix: key, after }, signal);
    const files = page.objects.filter((file) => key.endsWith('/') || file.key === key);
    await mapBounded(files, tagsAtOnce, tag);
    after = page.next;
  }
  await s3('DELETE', mark);
}
