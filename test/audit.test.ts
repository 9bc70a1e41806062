/** The audit log of a running server records what operators do through the admin API. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../src/admin/client.ts';
import { startDev } from './support/dev-process.ts';

test('changes and refused calls of the admin API are recorded, without secrets', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-audit-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await using dev = await startDev(folder);
  const admin = connectAdmin(folder);
  const policy = JSON.stringify({ Statement: { Effect: 'Allow', Action: 's3:*', Resource: '*' } });
  const { accessKeyId, secretAccessKey } = await admin.createKey({ name: 'ann', policy });
  await admin.listKeys({});
  await admin.setKey({ accessKeyId, enabled: false });
  await Array.fromAsync(admin.scrub({}));
  await Array.fromAsync(admin.drainVolume({ volume: 'none' }));
  await admin.replaceRootKey({ secretAccessKey: 'top-secret-of-the-root-key' });
  await expect(admin.addVolume({ path: 'ftp://ann:top-secret@127.0.0.1:1/a' })).rejects.toThrow();
  expect((await fetch(new URL('/v1/listKeys', dev.ready.admin), { method: 'POST' })).ok).toBe(false);

  const operator = { who: 'operator', source: 'socket' };
  await expect
    .poll(() => dev.audit)
    .toMatchObject([
      { ...operator, action: 'admin:createKey', input: { name: 'ann', policy }, created: accessKeyId, result: 'ok' },
      { ...operator, action: 'admin:setKey', input: { accessKeyId, enabled: false }, result: 'ok' },
      { ...operator, action: 'admin:scrub', result: 'started' },
      { ...operator, action: 'admin:scrub', result: 'ok' },
      { ...operator, action: 'admin:drainVolume', result: 'started' },
      { ...operator, action: 'admin:drainVolume', result: 'failed' },
      { ...operator, action: 'admin:replaceRootKey', result: 'ok' },
      { ...operator, action: 'admin:addVolume', result: 'refused' },
      { who: 'anonymous', source: '127.0.0.1', action: 'admin:listKeys', result: 'refused' },
    ]);
  for (const secret of [secretAccessKey, 'top-secret']) expect(JSON.stringify(dev.audit)).not.toContain(secret);
});
