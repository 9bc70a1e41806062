/** `status` reports a block without any copy as lost, and names the objects. */
import { mkdir, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';

const firstBytes = 100_000;

let folder: string;
let dev: DevProcess;
let client: S3Client;

const statusText = async () => (await runWithText(['status', '--dir', folder])).out;
const lostKeys = async () => (await runCommand(['object', 'lost', '--dir', folder])).lines.map(({ key }) => key);

/** The key of each object is its size, and it has one copy. */
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-lost-'));
  dev = await startDev(folder, '--lost-after', '1s');
  client = new S3Client(dev.ready);
  await runCommand(['bucket', 'create', 'scratch', '--copies', '1', '--dir', folder]);
  for (let bytes = firstBytes; bytes < firstBytes + 40; bytes++)
    await client.put('scratch', String(bytes), seededRandom(bytes).bytes(bytes));
});

afterEach(async () => {
  client[Symbol.dispose]();
  await dev.end('SIGKILL');
  await rm(folder, { recursive: true });
});

test('the objects on a missing volume are lost until they are deleted', async () => {
  expect(await statusText()).toMatch(/^Your data is intact, but not safe from a disk failure/);
  const path = join(folder, 'volumes/v2');
  const keys = [...(await copiesOn(path)).values()].map(({ payloadBytes }) => String(payloadBytes)).toSorted();
  await rename(path, `${path}-away`);
  await expect.poll(statusText).toMatch(new RegExp(`^Data is lost.* ${keys.length} objects`));
  const text = await statusText();
  expect(text).toContain(`s3://scratch/${keys[0]} `);
  expect(text).not.toMatch(/\b[0-9a-f]{16}\b/);
  expect(await lostKeys()).toEqual(keys);
  const metrics = await (await fetch(`${dev.ready.metrics}/metrics`)).text();
  expect(metrics).toContain(`\ncopyset_lost_objects ${keys.length}\n`);

  for (const key of keys) await runCommand(['rm', `s3://scratch/${key}`, '--dir', folder]);
  await expect.poll(statusText).toMatch(/^Your data is intact/);
});

async function corruptFirstObject(): Promise<void> {
  for (const { path } of dev.ready.volumes)
    for (const copy of (await copiesOn(path)).values()) if (copy.payloadBytes === firstBytes) await flipByte(copy, 7);
  expect((await runCommand(['scrub', '--dir', folder])).code).toBe(3);
}

test('an object whose only copy is corrupt is lost, and the command that status names restores it', async () => {
  await corruptFirstObject();
  expect(await statusText()).toMatch(/^Data is lost: 1 block has no intact copy, which affects 1 object\.\n/);
  expect(await lostKeys()).toEqual([String(firstBytes)]);
  const cat = () => runWithText(['cat', `s3://scratch/${firstBytes}`, '--dir', folder]);
  expect((await cat()).err).toContain('`copyset object lost`');

  const originals = join(folder, 'originals');
  await mkdir(originals);
  await writeFile(join(originals, String(firstBytes)), seededRandom(firstBytes).bytes(firstBytes));
  const advised = /`copyset ([^`]*) DIRECTORY/.exec(await statusText())?.[1]?.split(' ') ?? [];
  expect((await runCommand([...advised, originals, 's3://scratch', '--dir', folder])).code).toBe(0);
  expect((await cat()).code).toBe(0);
  await expect.poll(statusText).toMatch(/^Your data is intact/);
});

test('a scrub finds blocks that no volume lists, although all volumes are there', async () => {
  const segments = join(folder, 'volumes/v2/segments');
  const count = (await copiesOn(join(folder, 'volumes/v2'))).size;
  const before = await readdir(segments);
  await dev.end();
  dev = await startDev(folder);
  using again = new S3Client(dev.ready);
  await again.createBucket('later');
  for (let seed = 0; seed < 10; seed++) await again.put('later', String(seed), seededRandom(seed).bytes(firstBytes));
  await dev.end();
  for (const name of before) await rm(join(segments, name), { force: true });
  dev = await startDev(folder);
  expect((await runCommand(['scrub', '--dir', folder])).code).toBe(3);
  expect(await lostKeys()).toHaveLength(count);
});
