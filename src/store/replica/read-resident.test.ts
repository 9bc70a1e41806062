import { mkdtemp, open, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { newFileVolume } from '../../../test/support/file-volumes.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { putBlock } from '../../../test/support/replicated-blocks.ts';
import { readResident } from './read-resident.ts';

test('returns a small block from the page cache, but never a damaged one', async ({ skip }) => {
  await using stack = new AsyncDisposableStack();
  const root = stack.adopt(await mkdtemp(join(tmpdir(), 'resident-')), (path) => rm(path, { recursive: true }));
  const storage = await startMemoryStorage({
    volumes: 1,
    bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 2 ** 20 },
    openVolume: async (id) => stack.adopt(await newFileVolume(root, id), (each) => each.close()),
  });
  await storage.store.createBucket('models');
  const { blocks } = storage.context;
  const address = await putBlock(storage, 'models', 'small');
  const content = Buffer.from(await blocks.read(address));
  const block = { ...address, bytes: content.byteLength };
  const piece = blocks.fileRange(block, { from: 0, to: block.bytes, of: block.bytes });
  piece?.release({ end: 0 });
  skip(piece === undefined, 'this system cannot read from the page cache without waiting');
  expect(readResident(blocks, block)).toEqual(new Uint8Array(content));

  const [segment = ''] = (await readdir(join(root, 'segments'))).filter((name) => name.endsWith('.seg'));
  const path = join(root, 'segments', segment);
  await using file = await open(path, 'r+');
  await file.write(Uint8Array.of(content.readUInt8(0) ^ 1), 0, 1, (await readFile(path)).indexOf(content));
  expect(readResident(blocks, block)).toBeUndefined();
});
