/**
 * An older version must not change data of a newer one. It reports the problem and leaves every byte as it is. Each
 * version number on disk is tested.
 */
import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { hashFiles } from './hash-files.ts';
import { raiseStoredForms, startMarkers } from './markers.ts';
import { raiseRecord } from './newer-records.ts';

describe('a store with a newer format', () => {
  let folder: string;
  let made: string;
  let tried = 0;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-newer-'));
    made = join(folder, 'made');
    await using dev = await startDev(made);
    using client = new S3Client(dev.ready);
    await client.createBucket('bucket');
    for (let at = 0; at < 20; at++) await client.put('bucket', `key-${at}`, Buffer.alloc(3_000, at));
    expect(await dev.end()).toBe(0);
  });

  afterAll(() => rm(folder, { recursive: true, force: true }));

  async function copyOf(): Promise<string> {
    const copy = join(folder, `try-${tried++}`);
    await cp(made, copy, { recursive: true, preserveTimestamps: true });
    return copy;
  }

  test.each(Object.entries(startMarkers))('is rejected because of %s, and nothing in it changes', async (_, raise) => {
    const store = await copyOf();
    raise(store);
    const before = await hashFiles(store);
    const { code, err } = await copyset('dev', '--json', '--listen', '127.0.0.1:0', '--dir', store);
    expect([code, err]).toEqual([2, expect.stringContaining('written by another version of Copyset')]);
    expect(await hashFiles(store)).toEqual(before);
  });

  test('its newer blocks are neither served, repaired nor deleted', async () => {
    const store = await copyOf();
    raiseStoredForms(store);
    const before = await segmentsOf(store);
    await using dev = await startDev(store);
    using client = new S3Client(dev.ready);
    const answer = await client.ask({ method: 'GET', target: '/bucket/key-3' });
    expect(answer.status).toBe(500);
    await expect.poll(() => dev.err).toContain('format.unknown_version');
    const scrub = await copyset('scrub', '--dir', store);
    expect(scrub.out + scrub.err).toContain('stored block of format 99');
    expect((await dev.status()).underReplicatedBlocks).toBe(0);
    expect(await segmentsOf(store)).toEqual(before);
    await client.put('bucket', 'new', Buffer.from('new'));
    expect((await client.get('bucket', 'new'))?.body.toString()).toBe('new');
  });

  test.each([
    ['store', 'present'],
    ['volume', 'present'],
    ['store', 'lost'],
  ] as const)(
    'is rejected because of a newer catalog record (%s, database %s), and no record changes',
    async (kind, database) => {
      const store = await copyOf();
      const unchanged = await raiseRecord(store, kind);
      if (database === 'lost') await rm(join(store, 'catalog'), { recursive: true });
      const before = await hashFiles(store);
      const { code, err } = await copyset('dev', '--json', '--listen', '127.0.0.1:0', '--dir', store);
      expect([code, err]).toEqual([2, expect.stringContaining('record has version')]);
      if (database === 'present') expect(await hashFiles(store)).toEqual(before);
      await unchanged();
    },
  );

  test.each(['bucket', 'object'] as const)('is not served if a catalog record (%s) is newer', async (kind) => {
    const store = await copyOf();
    const unchanged = await raiseRecord(store, kind);
    await using dev = await startDev(store);
    using client = new S3Client(dev.ready);
    const answers = await Promise.all(
      ['GET', 'DELETE'].map((method) => client.ask({ method, target: '/bucket/key-0' })),
    );
    expect(answers.map(({ status }) => status)).toEqual([500, 500]);
    await expect.poll(() => dev.err).toContain('format.unknown_version');
    expect(await dev.end()).toBe(0);
    await unchanged();
  });
});

/** The content that existed before; segments only grow at their end. */
function segmentsOf(store: string): Promise<Record<string, string>> {
  return hashFiles(join(store, 'volumes'), '.seg');
}
