/** Blocks are corrupted before reads and before a scrub; see corrupt-copies.ts. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runHere } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';
import { CorruptStore, expectFound } from './corrupt-copies.ts';
import { bucket } from './known-objects.ts';

const blocks = sized({ sample: 100, full: 1_000 });

describe('corrupt copies', () => {
  let folder: string;
  let store: CorruptStore;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-corrupt-'));
    store = await CorruptStore.begin(folder, { blocks, seed: 1 });
  });

  afterAll(async () => {
    await store[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  });

  test('are never served', async () => {
    await store.corrupt(blocks);
    await store.objects.verify();
    await store.scrub();
    await store.waitUntilIdle();
    await store.expectAllCopies();
  });

  test('are all found and repaired by one scrub', async () => {
    await store.restart();
    const corrupted = await store.corrupt(blocks);
    expectFound(await store.scrub(), corrupted);
    expect(await store.expectAllCopies()).toBeGreaterThan(blocks);
    await store.objects.verify();
  });

  test('of a block without a good copy cause a clear error for this object only, until a copy returns', async () => {
    await store.restart();
    const [lost, ...others] = store.objects.keys as [string, ...string[]];
    const bringBackOne = await store.corruptAll(lost, 0);
    const answer = await store.objects.client.ask({ method: 'GET', target: `/${bucket}/${lost}` });
    expect([answer.status, answer.body.toString()]).toEqual([503, expect.stringContaining('<Code>ServiceUnavailable')]);
    for (const key of others.slice(0, 20)) await store.objects.read(key);
    const verified = await runHere('object', 'verify', `${bucket}/${lost}`, '--dir', folder);
    expect([verified.code, verified.out.match(/damaged/g)?.length]).toEqual([3, 3]);
    await store.objects.waitForStatus(({ problems }) => problems.some((each) => each.includes('no intact copy')));
    await bringBackOne();
    await store.objects.read(lost);
    await store.waitUntilIdle();
    await store.objects.waitForStatus(({ problems }) => problems.length === 0);
    await store.expectAllCopies();
  });

  test('of a block without a good copy are replaced when the same data is uploaded again', async () => {
    await store.restart();
    const { client } = store.objects;
    const [lost] = store.objects.keys as [string];
    const data = (await client.get(bucket, lost))?.body as Buffer;
    await store.restart();
    await store.corruptAll(lost, 0);
    // Nothing has read the copies, so the store does not know of the damage.
    await store.objects.client.put(bucket, 'again', data);
    await store.objects.read(lost);
    expect((await store.objects.client.get(bucket, 'again'))?.body.equals(data)).toBe(true);
    await store.waitUntilIdle();
    await store.expectAllCopies();
  });

  test('in the middle of an object end the response, so that the client notices', async () => {
    await store.restart();
    const large = store.objects.keys.at(-1) as string;
    const bringBackOne = await store.corruptAll(large, 10);
    await expect(store.objects.read(large)).rejects.toMatchObject({ code: 'ECONNRESET' });
    await bringBackOne();
    await store.objects.read(large);
    await store.waitUntilIdle();
  });

  test('are found and repaired if a segment was truncated', async () => {
    await store.restart();
    await store.cutSegment();
    expect((await store.scrub()).size).toBeGreaterThan(blocks / 10);
    expect(await store.scrub()).toEqual(new Set());
    await store.restart();
    await store.objects.verify();
    expect(await store.scrub()).toEqual(new Set());
  });
});
