/** Bounds the commits that run at once, because even a tiny one holds a list of all files of its revision. */
import type { Repository } from '../hub-bucket.ts';
import type { HubCall } from '../route.ts';
import { findBranch } from './repository.ts';

/** This is about the size of a file's entry in the commit's document. */
export const bytesPerFile = 256;

/** Waits for the memory for the files of the branch, and for this many changes. */
export async function reserveCommit(call: HubCall, repository: Repository, branch: string, changes = 0) {
  const head = await call.bucket.readCommit(repository, findBranch(repository, branch).commit);
  return await call.memory.acquireMore(bytesPerFile * (1 + (head?.files.length ?? 0) + changes), call);
}
