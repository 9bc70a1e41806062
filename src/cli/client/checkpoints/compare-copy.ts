/** Compares the files of a copied checkpoint with the checksums in its commit. */
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash/hash.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import { checksumOf, fingerprintOf, isSameChecksum } from '../../../clients/transfer/checksums.ts';
import {
  type CheckedFile,
  maxFiles,
  maxLineBytes,
  readCheckedFiles,
} from '../../../contracts/checkpoints/commit-file.ts';
import { parentFolder } from '../../../contracts/checkpoints/last-files/names.ts';
import type { ChecksumValue } from '../../../contracts/s3/checksum.ts';
import { printS3Location } from '../../common/s3-location.ts';

export const comparisonsAtOnce = 8;

/**
 * Returns the `etags` for the renewal of the commit. Rejects with `request.invalid` if a file differs, or if the commit
 * has no checksum of a file whose ETag has changed and `force` is false.
 */
export async function compareCopy(
  client: S3Client,
  checkpoint: S3Path,
  { force }: { force: boolean },
): Promise<string> {
  const { bucket, key: path } = checkpoint;
  const { commitKey } = await client.checkpointProgress(bucket, path, { atHome: true });
  if (commitKey === undefined) throw refusal(printS3Location(checkpoint), 'has no readable commit to renew');
  const commit = await client.getBytes({ bucket, key: commitKey }, { maxBytes: maxFiles * maxLineBytes });
  const present = new Map<string, { readonly bytes: number; readonly etag: string }>();
  for await (const { objects } of client.list(bucket, { prefix: path }))
    for (const object of objects) present.set(object.key, object);

  const etags = startHash('sha256');
  const changed: (CheckedFile & { readonly checksum: ChecksumValue })[] = [];
  const run = parentFolder(path);
  for (const { name, bytes, etag, checksum } of await readCheckedFiles(commit)) {
    const now = present.get(run + name);
    if (now?.bytes !== bytes) throw refusal(name, now ? 'has another size than in its commit' : 'is missing');
    etags.update(`${now.etag}\n`);
    if (now.etag === etag) continue;
    if (checksum !== undefined) changed.push({ name, bytes, etag: now.etag, checksum });
    else if (!force)
      throw refusal(name, 'has no checksum in its commit. If the checkpoint was intact in the source, add --force');
  }
  await mapBounded(changed, comparisonsAtOnce, async ({ name, etag, checksum }) => {
    if (!(await hasChecksum(client, { bucket, key: run + name }, etag, checksum)))
      throw refusal(name, 'has other content than was committed');
  });
  return etags.digest('hex');
}

/** The file is read only if the store has no checksum of that kind for it. */
async function hasChecksum(client: S3Client, path: S3Path, etag: string, wanted: ChecksumValue): Promise<boolean> {
  const info = await client.head(path, { withChecksum: true });
  if (info.etag !== etag) return false;
  const whole = info.checksum?.parts === undefined ? [info.checksum, await fingerprintOf(client, { path, info })] : [];
  const known = whole.find((each) => each?.kind === wanted.kind);
  const found = known ?? (await checksumOf(wanted.kind, (await client.get(path, { ifMatch: etag })).chunks));
  return isSameChecksum({ kind: found.kind, digest: found.digest }, wanted);
}

function refusal(name: string, problem: string): CopysetError {
  return new CopysetError('request.invalid', `${printLine(name)} ${problem}`);
}
