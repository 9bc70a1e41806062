/** Makes a job of DeepSpeed follow a rollback. */
import { utf8 } from '../../../base/bytes.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { type Output, printLine } from '../../../clients/terminal/print.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import { isLatestFile, latestName } from '../../../contracts/checkpoints/deepspeed.ts';
import { parentFolder } from '../../../contracts/checkpoints/last-files/names.ts';
import { printS3Location } from '../../common/s3-location.ts';

/**
 * Makes the run's file `latest` name the checkpoint of a rollback, which the job would otherwise undo. A file that
 * holds anything but the name of another save of the run belongs to some other program, and stays.
 */
export async function redirectDeepSpeed(client: S3Client, { bucket, key }: S3Path, output: Output): Promise<void> {
  if (!key.endsWith('/')) return;
  const run = parentFolder(key);
  const path = { bucket, key: run + latestName };
  const file = await firstObject(client, path);
  if (file === undefined || !isLatestFile(run, file)) return;
  const content = await client.getBytes(path, { maxBytes: file.bytes, ifMatch: file.etag });
  const named = new TextDecoder().decode(content).trim();
  const wanted = key.slice(run.length, -1);
  const shapeOf = (name: string) => name.replace(/\d+/g, '0');
  if (named === wanted) return;
  // The save that the file names may have been removed, or moved aside.
  if (shapeOf(named) !== shapeOf(wanted) && !(await firstObject(client, { bucket, key: `${run}${named}/` }))) return;
  const { encryption, kmsKeyId } = await client.head(path);
  await client.put(path, utf8(wanted), { ifMatch: file.etag, encryption, kmsKeyId });
  output.note(printLine(`${printS3Location(path)} now names ${wanted} instead of ${named}.`));
}
