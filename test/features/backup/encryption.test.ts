/** A restore into an existing bucket follows that bucket's default encryption, and undoes a change of keys. */

import { expect, test } from 'vitest';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { allVersions, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { walkContent } from '../../../src/store/object/content/manifest.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { Backups } from './in-memory.ts';

const contents = { empty: '', small: 'a secret', 'with-manifest': 'a secret'.repeat(1000) };

async function plainBackup() {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  for (const [key, content] of Object.entries(contents)) await backups.put(key, content);
  const snapshot = await backups.backUp();
  for (const key of Object.keys(contents)) await store.delete('runs', key);
  await store.changeBucket('runs', { encryption: { kind: 'sse-kms', kmsKeyId: 'named' } });
  return { backups, restore: () => restoreObjects(backups.open(), snapshot, context, { overwrites: true }) };
}

test('objects that were not encrypted come back encrypted, and only once', async () => {
  const { backups, restore } = await plainBackup();
  const { store, context } = backups.storage;
  expect(await restore()).toMatchObject({ restored: 3 });
  for (const [key, content] of Object.entries(contents)) {
    expect((await store.head('runs', key)).encryption).toMatchObject({ kind: 'sse-kms', kmsKeyId: 'named' });
    expect(Buffer.from(await readAll(await store.get('runs', key))).toString()).toBe(content);
  }
  for (const version of await collectRecords(context.kv, versionCodec, allVersions, {}))
    for await (const { ref } of walkContent(context, version, {})) {
      const block = await context.blocks.read({ name: ref.name, classId: version.classId }, {});
      expect(Buffer.from(block).includes('a secret')).toBe(false);
    }
  expect(await restore()).toMatchObject({ restored: 0, unchanged: 3 });
  const path = { bucket: 'runs', key: 'small' };
  await store.copy(path, path, { encryption: { kind: 'sse-c', customerKey: backups.random.bytes(32) } });
  expect(await restore()).toMatchObject({ restored: 1, unchanged: 2 });
});

test('an object whose blocks the backup lacks is reported, and not stored', async () => {
  const { backups, restore } = await plainBackup();
  for await (const { name } of backups.files.list('packs', {})) await backups.files.delete(`packs/${name}`, {});
  expect(await restore()).toMatchObject({ restored: 1, damagedVersions: 2 });
  await expect(backups.storage.store.head('runs', 'small')).rejects.toMatchObject({ code: 'not_found' });
});

test("an object that was copied onto itself with another client's key differs from its backup", async () => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const newKey = () => ({ kind: 'sse-c', customerKey: backups.random.bytes(32) }) as const;
  const encryption = newKey();
  const { customerKey } = encryption;
  const path = { bucket: 'runs', key: 'mine' };
  await store.put('runs', 'mine', { headers: { metadata: {} }, body: bodyOf(Buffer.from('a secret')), encryption });
  const snapshot = await backups.backUp();
  await store.copy({ ...path, customerKey }, path, { encryption: newKey() });
  const restore = (options = {}) => restoreObjects(backups.open(), snapshot, context, options);
  expect(await restore()).toMatchObject({ keptVersions: 1 });
  expect(await restore({ overwrites: true })).toMatchObject({ restored: 1 });
  expect(Buffer.from(await readAll(await store.get('runs', 'mine', { customerKey }))).toString()).toBe('a secret');
  expect(await restore()).toMatchObject({ unchanged: 1 });
});
