/** A key service that was rebuilt has new keys with the names and versions of the lost ones. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { Transit } from '../../../src/base/encryption/transit.ts';
import { KeyCheck } from '../../../src/features/backup/needed-keys.ts';
import { verifySnapshot } from '../../../src/features/backup/verify.ts';
import { putObject } from '../../../src/store/object/objects.ts';
import { startVault, testFolder, vaultPrograms } from '../../store/encryption/support.ts';
import { bodyOf } from '../../support/bodies.ts';
import { Backups } from './in-memory.ts';

const programs = await vaultPrograms();

test('a new key does not pass for a lost one of the same name', async ({ skip }) => {
  if ('missing' in programs) return skip(programs.missing);
  const path = await testFolder();
  const [backups, vault] = await Promise.all([Backups.start(), startVault(programs.bin, path('.'))]);
  await vault.call('transit/keys/copyset');
  // Each new client has cached no key.
  const connect = () => ({
    service: new Transit({ url: vault.url, readToken: async () => 'root', clock: systemClock }),
  });
  const { repository, storage } = backups;
  const context = () => ({ ...storage.context, keys: connect() });
  const encrypted = { headers: { metadata: {} }, encryption: { kind: 'sse-kms' } } as const;
  const put = (key: string) =>
    putObject(context(), { bucket: 'runs', key }, { ...encrypted, body: bodyOf(Buffer.from(key)) }, {});
  await put('old');
  await vault.call('transit/keys/copyset/config', { deletion_allowed: true });
  await vault.call('transit/keys/copyset', {}, 'DELETE');
  await vault.call('transit/keys/copyset');
  await put('new');
  const snapshot = await backups.backUp();
  const found = await verifySnapshot(repository, snapshot, { share: 1, keys: new KeyCheck(connect(), {}) });
  expect(found.undecryptable).toBeGreaterThan(0);
});
