/** Writes the store that small-store.ts describes. */
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { copiesOn, flipByte, isManifest } from '../../support/segment-frames.ts';
import { bucket, copied, deleted, multipart, patternOf, underReplicatedObjects, wholeObjects } from './small-store.ts';
import { beginUpload } from './unfinished-upload.ts';

export async function makeStore(folder: string): Promise<void> {
  // The last volume has no journal.
  const last = join(folder, 'volumes', 'v4');
  await withStore(folder, fill);
  await rename(last, `${last}.away`);
  await withStore(folder, leaveUnderReplicated, '--lost-after', '1h');
  await rename(`${last}.away`, last);
  await corruptCopies(folder);
}

/** Kills the server at the end, like a crash. */
async function withStore(
  folder: string,
  work: (client: S3Client) => Promise<void>,
  ...options: readonly string[]
): Promise<void> {
  await using dev = await startDev(folder, '--block-bytes', '1MiB', ...options);
  using client = new S3Client(dev.ready);
  await work(client);
}

async function fill(client: S3Client): Promise<void> {
  await client.createBucket(bucket);
  await client.put(bucket, 'overwritten', patternOf({ seed: 1, bytes: 9_000 }));
  await client.put(bucket, deleted, patternOf({ seed: 2, bytes: 9_000 }));
  for (const [key, pattern] of wholeObjects) await client.put(bucket, key, patternOf(pattern));
  await client.putParts(bucket, multipart.key, multipart.parts.map(patternOf));
  await beginUpload(client);
  await client.copy(bucket, copied.from, copied.to);
  await client.delete(bucket, deleted);
}

async function leaveUnderReplicated(client: S3Client): Promise<void> {
  for (const [key, pattern] of underReplicatedObjects) await client.put(bucket, key, patternOf(pattern));
}

/** Corrupts one copy of some packed blocks, a large block and a manifest, on different volumes. */
async function corruptCopies(folder: string): Promise<void> {
  const harmed = new Set<string>();
  for (const number of [1, 2, 3]) {
    const copies = [...(await copiesOn(join(folder, 'volumes', `v${number}`)))];
    for (const [block, copy] of copies) {
      const kind = (await isManifest(copy)) ? 'manifest' : copy.payloadBytes > 500_000 ? 'large' : `packed ${number}`;
      if (harmed.has(kind) || harmed.has(block) || copy.payloadBytes === 0) continue;
      await flipByte(copy, Math.floor(copy.payloadBytes / 2));
      harmed.add(kind).add(block);
    }
  }
}
