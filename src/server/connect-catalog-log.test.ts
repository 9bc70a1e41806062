import { expect, test } from 'vitest';
import { present } from '../base/assert.ts';
import { utf8 } from '../base/bytes.ts';
import { systemClock as clock, settlesWithin } from '../base/clock.ts';
import { seededRandom } from '../base/random.ts';
import { LogFile } from '../features/backup/catalog-copy/log-file.ts';
import { type Follow, LogWriter } from '../features/backup/catalog-copy/log-writer.ts';
import { keyOf } from '../store/catalog/codec.ts';
import { MemoryDisk } from '../store/disk/memory/memory-disk.ts';
import type { Kv } from '../store/kv/kv.ts';
import { MemoryKv } from '../store/kv/memory/memory-kv.ts';
import type { ManagedNode } from '../store/managed-etcd/managed-node.ts';
import type { OpenCatalog } from '../store/startup/catalog/open-catalog.ts';
import { connectCatalogLog } from './connect-catalog-log.ts';

test('a commit of a managed node is not acknowledged before the log has it', async () => {
  const kv: Kv = new MemoryKv({ random: seededRandom(1) });
  const { catalog, etcd } = connectCatalogLog({ kv } as OpenCatalog, {} as ManagedNode);
  const released = Promise.withResolvers<void>();
  const follow: Follow = async (after, onChange) => {
    await released.promise;
    for (const change of await kv.changes(after, 100)) await onChange(change);
  };
  const file = await LogFile.create({ disk: new MemoryDisk(), rootSecret: 'the root secret' }, 'snapshot', {});
  const writer = new LogWriter({ file, follow, after: 0, clock });
  present(etcd, 'the own etcd').gate.writer = writer;

  const commit = catalog.kv.commit({ put: [{ key: keyOf('object', utf8('a')), value: utf8('a') }] });
  expect(await settlesWithin(commit, 100, { clock })).toBe(false);
  released.resolve();
  expect(await commit).toMatchObject({ committed: true });
  expect(writer.failure).toBeUndefined();
  await writer.stop();
});
