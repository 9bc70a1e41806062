import { beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { utf8 } from '../../base/bytes.ts';
import type { WriteOptions } from './store.ts';

const noHeaders = { metadata: {} };

let storage: MemoryStorage;
beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
});

function put(text: string, options: WriteOptions = {}) {
  return storage.store.put('models', 'k', { body: bodyOf(utf8(text)), headers: noHeaders }, options);
}

async function read(versionId?: string): Promise<string> {
  return (await readAll(await storage.store.get('models', 'k', { versionId }))).toString();
}

describe('a bucket with versions', () => {
  beforeEach(() => storage.store.changeBucket('models', { versioning: 'enabled' }));

  test('gives each put an id and keeps older versions', async () => {
    const [one, two] = [await put('one'), await put('two')];
    expect(new Set([one.versionId, two.versionId]).size).toBe(2);
    expect([await read(), await read(one.versionId), await read(two.versionId)]).toEqual(['two', 'one', 'two']);
  });

  test('keeps all versions behind a delete marker', async () => {
    const { versionId } = await put('one');
    const marker = await storage.store.delete('models', 'k');
    expect(marker).toEqual({ versionId: expect.stringMatching(/^[0-9a-f]{20}$/), isDeleteMarker: true });
    await expect(read()).rejects.toMatchObject({
      code: 'not_found',
      details: { what: 'object', deleteMarker: true, versionId: marker.versionId },
    });
    await expect(read(marker.versionId)).rejects.toMatchObject({ details: { what: 'delete_marker' } });
    expect(await read(versionId)).toBe('one');
    expect((await storage.store.list('models', { prefix: '', delimiter: '', after: '', limit: 10 })).objects).toEqual(
      [],
    );
    expect(await storage.store.delete('models', 'k', { versionId: marker.versionId })).toEqual(marker);
    expect(await read()).toBe('one');
  });

  test('deletes a version permanently; a missing one is not an error', async () => {
    const { versionId } = await put('one');
    await put('two');
    expect(await storage.store.delete('models', 'k', { versionId })).toEqual({ versionId, isDeleteMarker: false });
    expect(await storage.store.delete('models', 'k', { versionId })).toEqual({ versionId, isDeleteMarker: false });
    await expect(read(versionId)).rejects.toMatchObject({ details: { what: 'version' } });
    await expect(read('x')).rejects.toMatchObject({ code: 'request.invalid', details: { what: 'version_id' } });
  });

  test('with suspended versioning replaces the version "null"', async () => {
    const kept = await put('kept');
    await storage.store.changeBucket('models', { versioning: 'suspended' });
    expect((await put('one')).versionId).toBe('null');
    await put('two');
    expect([await read(), await read('null'), await read(kept.versionId)]).toEqual(['two', 'two', 'kept']);
    expect(await storage.store.delete('models', 'k')).toEqual({ versionId: 'null', isDeleteMarker: true });
    const { versions } = await storage.store.listVersions('models', {
      prefix: '',
      delimiter: '',
      after: undefined,
      limit: 10,
    });
    expect(versions.map(({ versionId, isDeleteMarker, isLatest }) => [versionId, isDeleteMarker, isLatest])).toEqual([
      ['null', true, true],
      [kept.versionId, false, false],
    ]);
    await expect(storage.store.deleteBucket('models')).rejects.toMatchObject({ code: 'not_empty' });
  });

  test('copies the requested version', async () => {
    const { versionId } = await put('one');
    await put('two');
    await storage.store.copy({ bucket: 'models', key: 'k', versionId }, { bucket: 'models', key: 'k' });
    expect(await read()).toBe('one');
  });
});

describe('a condition', () => {
  test('on an existing object is checked early and again in the commit', async () => {
    const { etag } = await put('one');
    await expect(put('x', { condition: { ifNoneMatch: '*' } })).rejects.toMatchObject({ code: 'precondition_failed' });
    await expect(put('x', { condition: { ifMatch: ['other'] } })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    await put('two', { condition: { ifMatch: [etag] } });
    await put('three', { condition: { ifMatch: '*', ifNoneMatch: [etag] } });
    expect(await read()).toBe('three');
  });

  test('on a missing object is checked', async () => {
    await expect(put('x', { condition: { ifMatch: '*' } })).rejects.toMatchObject({ details: { what: 'object' } });
    await put('one', { condition: { ifNoneMatch: '*' } });
    expect(await read()).toBe('one');
  });

  test('lets only one of many concurrent writes succeed', async () => {
    const puts = Array.from({ length: 8 }, (_, at) => put(`${at}`, { condition: { ifNoneMatch: '*' } }));
    const outcomes = await Promise.allSettled(puts);
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
  });

  test('works for deletes and copies', async () => {
    const { etag } = await put('one');
    const other = { condition: { ifMatch: ['other'] } };
    await expect(storage.store.delete('models', 'k', other)).rejects.toMatchObject({ code: 'precondition_failed' });
    const path = { bucket: 'models', key: 'k' };
    await expect(storage.store.copy(path, path, other)).rejects.toMatchObject({ code: 'precondition_failed' });
    const never = () => {
      throw new Error('the source is not as wanted');
    };
    await expect(storage.store.copy({ ...path, condition: never }, path)).rejects.toThrow('not as wanted');
    await storage.store.delete('models', 'k', { condition: { ifMatch: [etag] } });
    await expect(read()).rejects.toMatchObject({ details: { what: 'object' } });
  });

  test('does not treat a delete marker as an object', async () => {
    await storage.store.changeBucket('models', { versioning: 'enabled' });
    await put('one');
    await storage.store.delete('models', 'k');
    await put('two', { condition: { ifNoneMatch: '*' } });
    expect(await read()).toBe('two');
  });
});

describe('tags', () => {
  test('are returned with the object, copied with it, and can be replaced', async () => {
    const tags = { colour: 'red' };
    await storage.store.put('models', 'k', { body: bodyOf(utf8('x')), headers: noHeaders, tags });
    await storage.store.copy({ bucket: 'models', key: 'k' }, { bucket: 'models', key: 'copy' });
    expect((await storage.store.head('models', 'copy')).tags).toEqual(tags);
    const before = await storage.store.head('models', 'k');
    const changed = await storage.store.changeObject('models', 'k', { tags: { colour: 'blue' } });
    expect(changed).toEqual({ ...before, tags: { colour: 'blue' } });
    await Promise.all(
      Array.from({ length: 5 }, (_, at) => storage.store.changeObject('models', 'k', { tags: { at: `${at}` } })),
    );
    expect(Object.keys((await storage.store.head('models', 'k')).tags)).toEqual(['at']);
    await expect(storage.store.changeObject('models', 'none', { tags: {} })).rejects.toMatchObject({
      details: { what: 'object' },
    });
  });
});

describe('a bucket', () => {
  test('stores documents unchanged, up to their size limit', async () => {
    const given = { policy: '{}', cors: '<x/>', publicAccessBlock: undefined };
    expect((await storage.store.changeBucket('models', given)).documents).toEqual(given);
    await expect(storage.store.changeBucket('models', { policy: 'x'.repeat(65_537) })).rejects.toMatchObject({
      code: 'request.too_large',
    });
    const changed = await storage.store.changeBucket('models', { policy: undefined, tags: { team: 'a' } });
    expect([changed.documents, changed.tags]).toEqual([{ policy: undefined, cors: '<x/>' }, { team: 'a' }]);
    expect(await storage.store.headBucket('models')).toEqual(changed);
  });

  test('validates its options', async () => {
    const { options } = await storage.store.changeBucket('models', { options: { writeQuorum: 3 } });
    expect(options.writeQuorum).toBe(3);
    await expect(storage.store.changeBucket('models', { options: { writeQuorum: 4 } })).rejects.toMatchObject({
      code: 'request.invalid',
    });
  });
});
