/** A site of one node decides by its disks which volumes keep the root key, and a busy machine is slow to find them. */
import { existsSync, statSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { silentLog } from '../../../src/base/observe/log.ts';
import { RootKeyKeeper } from '../../../src/store/runtime/keep-root-key.ts';
import { keyOfVolumes } from '../../../src/store/startup/directory/root-key.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';

const hasOtherDisk = existsSync('/dev/shm') && statSync('/dev/shm').dev !== statSync(tmpdir()).dev;
const key = { accessKeyId: 'ROOT', secretAccessKey: 'the secret of the root key' };

test.skipIf(!hasOtherDisk)('the other disk can still rebuild the root key after a lookup that was late', async () => {
  await using system = await mkdtempDisposable(join(tmpdir(), 'copyset-disks-'));
  await using other = await mkdtempDisposable('/dev/shm/copyset-disks-');
  const storage = await startMemoryStorage({ volumes: 2, bucketDefaults: { copies: 2, writeQuorum: 2 } });
  const local = storage.registry.all().map(({ entry }, at) => ({ id: entry.id, path: [system, other][at]?.path }));
  const options = { managed: { file: { record: { nodes: [{}] } } } };
  const host = { options, storage, account: { current: { key } }, log: silentLog, runner: { every: () => {} } };
  const renew = (stalls: number) => {
    const identifyVolume = async (path: string) =>
      stalls-- > 0 ? await new Promise(() => {}) : local.find((each) => each.path === path);
    return new RootKeyKeeper(host as never, { path: system.path, local, identifyVolume } as never).renew();
  };
  await expect.poll(() => renew(0).then(() => keyOfVolumes([other.path])), { timeout: 30_000 }).toEqual(key);
  await renew(1);
  expect(await keyOfVolumes([other.path])).toEqual(key);
});
