/** Bounds the commits that run at once, because even a tiny one holds a list of all files of its revision. */
import type { Repository } from '../hub-bucket.ts';
import type { HubCall } from '../route.ts';
import { findBranch } from './repository.ts';

/** This is about the size of a file's entry in the commit's document. */
const bytesPerFile = 256;

/** Reserves memory for the files of the branch and for `bodyBytes`. Rejects with `busy` if the wait is too long. */
export async function reserveCommit(call: HubCall, repository: Repository, branch: string, bodyBytes = 0) {
  const head = await call.bucket.readCommit(repository, findBranch(repository, branch).commit);
  const headBytes = bytesPerFile * (1 + (head?.files.length ?? 0));
  const reservation = await call.memory.acquire(headBytes + bodyBytes, call);
  return {
    /** Call this when the body has been read. */
    shrinkToChanges: (count: number) => reservation.shrinkTo(headBytes + bytesPerFile * count),
    [Symbol.dispose]: () => reservation.release(),
  };
}
