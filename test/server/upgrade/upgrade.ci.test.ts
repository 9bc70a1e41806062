/**
 * Every version must open, verify, repair and serve its own stores and those of all releases, which are in baseline/.
 * make-store.ts creates them, and ends them with kill -9, with corrupt and missing copies.
 */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, type DevProcess, startDev } from '../../support/dev-process.ts';
import { copiesOn, isIntact } from '../../support/segment-frames.ts';
import { confirmDate, exampleOf, pack, releasesWith, unpack } from './baseline/examples.ts';
import { makeStore } from './make-store.ts';
import { bucket, differences, keptObjects, patternOf, unfinished } from './small-store.ts';
import { completeUpload } from './unfinished-upload.ts';

const versions = [...releasesWith('store.tar.zst'), 'current'];
const copies = 3;

let folder: string;
let currentArchive: string;

beforeAll(async () => {
  const scratch = await mkdtemp(join(tmpdir(), 'copyset-upgrade-'));
  currentArchive = join(scratch, 'current.tar.zst');
  await makeStore(join(scratch, 'store'));
  pack(join(scratch, 'store'), currentArchive);
  return () => rm(scratch, { recursive: true });
}, 120_000);

function unpackStore(version: string): void {
  unpack(version === 'current' ? currentArchive : exampleOf(version, 'store.tar.zst'), folder);
}

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-upgrade-'));
});

afterEach(() => rm(folder, { recursive: true, force: true }));

test.each(versions)('a store of version %s can be opened, verified, repaired and served', async (version) => {
  unpackStore(version);
  expect(await countDamaged(folder)).toBeGreaterThan(3);
  await using dev = await startDev(folder);
  using client = new S3Client(dev.ready);
  expect(await differences(client)).toEqual([]);
  await confirmDate(folder);
  expect(await scrub()).toEqual(['done', []]);
  // The reads above have queued repairs of their own, which the scrub does not wait for.
  const healthy = { state: 'serving', problems: [], underReplicatedBlocks: 0 };
  await expect.poll(() => dev.status(), { timeout: 30_000 }).toMatchObject(healthy);
  for (const key of keptObjects().keys()) expect(await badCopies(key)).toEqual([]);
  await completeUpload(client);
  const whole = Buffer.concat(unfinished.parts.map(patternOf));
  expect((await client.get(bucket, unfinished.key))?.body.equals(whole)).toBe(true);
  await expectWholeCatalog(dev);
});

test.each(versions)('the lost database of a store of version %s is rebuilt', async (version) => {
  unpackStore(version);
  await rm(join(folder, 'catalog'), { recursive: true });
  await using dev = await startDev(folder);
  using client = new S3Client(dev.ready);
  expect(await differences(client)).toEqual([]);
});

/** The final state and errors. Some problems may have been repaired before the scrub finds them. */
async function scrub(): Promise<unknown> {
  const last = (await Array.fromAsync(connectAdmin(folder).scrub({}))).at(-1);
  return [last?.state, last?.error === undefined ? [] : [last.error]];
}

async function countDamaged(store: string): Promise<number> {
  let damaged = 0;
  for (const name of await readdir(join(store, 'volumes')))
    for (const [block, copy] of await copiesOn(join(store, 'volumes', name)))
      if (!(await isIntact(block, copy))) damaged++;
  return damaged;
}

async function badCopies(key: string): Promise<unknown[]> {
  const blocks = await Array.fromAsync(connectAdmin(folder).verifyObject({ bucket, key }));
  return blocks.filter((block) => block.copies.length !== copies || block.copies.some(({ state }) => state !== 'good'));
}

async function expectWholeCatalog(dev: DevProcess): Promise<void> {
  expect(await dev.end()).toBe(0);
  expect(await copyset('catalog', 'verify', '--dir', folder)).toMatchObject({ code: 0 });
}
