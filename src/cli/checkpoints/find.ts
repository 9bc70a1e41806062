/** Finds the checkpoints that an argument names. A replica may be behind, so the bucket's home is asked. */
import type { CheckpointInfo, ListedCheckpoint } from '../../base/checkpoints/contract.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { S3Client, S3Path } from '../../clients/s3/client.ts';
import { unlessDenied } from '../../clients/transfer/denied.ts';
import { prefixBelow, printS3Location } from '../s3-location.ts';

/** Returns undefined if no rule matches, or if the checkpoint has no file. A folder may lack its final slash. */
export async function findCheckpoint(client: S3Client, { bucket, key }: S3Path): Promise<CheckpointInfo | undefined> {
  const ask = async (path: string) => {
    try {
      return (await client.checkpointProgress(bucket, path, { atHome: true })).checkpoint;
    } catch (error) {
      if (isCopysetError(error, 'request.invalid')) return undefined;
      throw error;
    }
  };
  // An access key that may list `run/` may not list `run`.
  const object = key === prefixBelow(key) ? undefined : await ask(key).catch(unlessDenied);
  return object ?? (await ask(prefixBelow(key)));
}

/** Returns the checkpoints of one run by ascending step, and those of one step by date. */
export async function listRun(client: S3Client, run: S3Path): Promise<ListedCheckpoint[]> {
  const url = printS3Location(run);
  const found: ListedCheckpoint[] = [];
  let after: string | undefined;
  do {
    const page = await client.listCheckpoints(run.bucket, { prefix: run.key, after }, { atHome: true });
    if (page.problems[0] !== undefined) throw new CopysetError('request.too_large', page.problems[0]);
    found.push(...page.checkpoints.filter((each) => each.run === url));
    after = page.next;
  } while (after !== undefined);
  return found.sort((left, right) => left.step - right.step || finishedAtMs(left) - finishedAtMs(right));
}

/** For a checkpoint without its last file, this is the time of its newest write. */
export function finishedAtMs({ lastFile, modifiedAtMs }: CheckpointInfo): number {
  return lastFile?.modifiedAtMs ?? modifiedAtMs;
}
