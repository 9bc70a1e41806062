import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';

test.each([undefined, 'sse-s3'] as const)(
  'a part with encryption %s is readable until its upload ends',
  async (kind) => {
    const { store } = await startMemoryStorage({ volumes: 3 });
    await store.createBucket('bucket', { set: { blockBytes: 4096 } });
    const id = await store.createUpload('bucket', 'key', { headers: { metadata: {} }, encryption: kind && { kind } });
    const upload = { bucket: 'bucket', key: 'key', id };
    const read = (number: number, more = {}) =>
      store.get('bucket', 'key', { part: { id, number }, ...more }).then(readAll);
    // The last size needs a manifest, and each part replaces the one before.
    for (const bytes of [0, 10, 5000, 300_000]) {
      const content = randomBytes(bytes);
      await store.putPart(upload, 7, bodyOf(content));
      expect((await read(7)).equals(content)).toBe(true);
      const first = Math.floor(bytes / 2);
      const range = { kind: 'from', first, last: first + 4999 };
      if (bytes > 0) expect(await read(7, { range })).toEqual(content.subarray(first, first + 5000));
    }
    await expect(read(1)).rejects.toMatchObject({ code: 'not_found', details: { what: 'part' } });
    const noUpload = { code: 'not_found', details: { what: 'upload' } };
    await expect(store.get('bucket', 'other', { part: { id, number: 7 } })).rejects.toMatchObject(noUpload);
    await store.abortUpload(upload);
    await expect(read(7)).rejects.toMatchObject(noUpload);
  },
);
