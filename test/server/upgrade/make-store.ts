/**
 * Creates the store that later versions are tested with. For each release, run `node test/server/upgrade/make-store.ts`
 * once. It writes test/server/upgrade/stores/VERSION.tar.zst and never replaces one. An argument names another file.
 */
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { version } from '../../../src/server/version.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { copiesOn, flipByte, isManifest } from '../../support/segment-frames.ts';
import {
  archiveOf,
  bucket,
  copied,
  deleted,
  multipart,
  pack,
  patternOf,
  underReplicatedObjects,
  wholeObjects,
} from './small-store.ts';
import { beginUpload } from './unfinished-upload.ts';

const archive = process.argv[2] ?? archiveOf(version);
if (existsSync(archive)) throw new Error(`${archive} is there already; a released store never changes`);
const folder = await mkdtemp(join(tmpdir(), 'copyset-upgrade-'));
try {
  await withStore(fill);
  await rename(away(), `${away()}.away`);
  await withStore(leaveUnderReplicated, '--lost-after', '1h');
  await rename(`${away()}.away`, away());
  await corruptCopies();
  await mkdir(dirname(archive), { recursive: true });
  pack(folder, archive);
} finally {
  await rm(folder, { recursive: true });
}

/** The last volume, which has no journal. */
function away(): string {
  return join(folder, 'volumes', 'v4');
}

/** Kills the server at the end, like a crash. */
async function withStore(work: (client: S3Client) => Promise<void>, ...options: readonly string[]): Promise<void> {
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
async function corruptCopies(): Promise<void> {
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
