/** The checkpoint rules of a bucket, and the checkpoints as the server judges them. */
import type { UseQueryResult } from '@tanstack/react-query';
import type { CheckpointLayout, CheckpointPage, CheckpointRule } from '../../src/base/checkpoints/contract.ts';
import { isDenied } from './request.ts';
import { requirePermission, s3, useS3 } from './s3.ts';

const rulesQuery = { 'copyset-checkpoint-rules': '' };
/** The server reads every file of a run to judge it, so the console asks seldom and for few pages. */
const everyMs = 15_000;
const maxPages = 3;
const homeTimeoutMs = 5000;

export function useCheckpointRules(bucket: string): UseQueryResult<readonly CheckpointRule[]> {
  return useS3({ action: 's3:GetLifecycleConfiguration', bucket }, 'checkpoint rules', async (signal) => {
    const response = await s3('GET', { bucket, query: rulesQuery, signal });
    return ((await response.json()) as { readonly rules: readonly CheckpointRule[] }).rules;
  });
}

export async function removeCheckpointRule(bucket: string, pattern: string): Promise<void> {
  await s3('DELETE', { bucket, query: { ...rulesQuery, pattern } });
}

/** Returns the rules that may match below a prefix. A user who may not list it learns of none. */
export async function readLayouts(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
): Promise<readonly CheckpointLayout[]> {
  try {
    await requirePermission({ action: 's3:ListBucket', bucket, prefix });
    const query = { 'copyset-checkpoints': '', prefix, view: 'layouts' };
    return ((await (await s3('GET', { bucket, query, signal })).json()) as CheckpointPage).layouts ?? [];
  } catch (error) {
    if (isDenied(error)) return [];
    throw error;
  }
}

/** `next` is set if there may be more runs. */
export type CheckpointListing = CheckpointPage & { readonly isFromHome: boolean };

/** Asks the bucket's home, which alone knows all sites. If that does not answer, this site says what it has. */
export function useCheckpoints(bucket: string, prefix: string): UseQueryResult<CheckpointListing> {
  const list = async (isFromHome: boolean, signal: AbortSignal): Promise<CheckpointListing> => {
    const headers: Record<string, string> = isFromHome ? { 'x-copyset-read': 'home' } : {};
    const pages: CheckpointPage[] = [];
    let next: string | undefined;
    do {
      const query = { 'copyset-checkpoints': '', prefix, after: next };
      const page = (await (await s3('GET', { bucket, query, headers, signal })).json()) as CheckpointPage;
      pages.push(page);
      next = page.next;
    } while (next !== undefined && pages.length < maxPages);
    const checkpoints = pages.flatMap((page) => page.checkpoints);
    return { checkpoints, problems: pages.flatMap((page) => page.problems), next, isFromHome };
  };
  const load = async (signal: AbortSignal) => {
    try {
      return await list(true, AbortSignal.any([signal, AbortSignal.timeout(homeTimeoutMs)]));
    } catch (error) {
      if (signal.aborted || isDenied(error)) throw error;
      return await list(false, signal);
    }
  };
  return useS3({ action: 's3:ListBucket', bucket, prefix }, 'checkpoints', load, { everyMs });
}
