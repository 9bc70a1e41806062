import { cp, mkdtemp, rename, rm, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { addSparseBlocks } from '../../../../test/support/sparse-volume.ts';
import { present } from '../../../base/assert.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { newId, type StoreId } from '../../../contracts/storage/ids.ts';
import { segmentPath } from '../../volume/file/paths.ts';
import { sealBlock } from '../../volume/stored-form.ts';
import { KeptVolumes } from './kept-volumes.ts';
import { createVolume, isUnlocked, openVolume } from './volumes.ts';

const block = sealBlock([utf8('data')], 1);

/** Returns a volume with one block, which a first run of the store has used and closed. */
async function afterFirstRun() {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-kept-'));
  const kept = new KeptVolumes();
  onTestFinished(() => kept.dropAll().then(() => rm(folder, { recursive: true })));
  const context = { clock: systemClock, random: systemRandom, log: silentLog, kept };
  const storeId = newId<StoreId>(systemRandom);
  const known = await createVolume(join(folder, 'volume'), storeId, context);
  const open = async (onProgress?: () => void) =>
    present(await openVolume(known, storeId, context, onProgress), 'the volume');
  const first = await open();
  await first.put(block);
  const token = await first.deleteToken();
  await first.close();
  return { kept, path: known.path, open, first, token };
}

describe.skipIf(process.platform !== 'linux')('a volume that is kept open, on Linux', () => {
  test('has the same index in the next run, but refuses the calls and tokens of the previous one', async () => {
    const { kept, path, open, first, token } = await afterFirstRun();
    const second = await open();
    expect(second.contents === first.contents).toBe(true);
    await expect(first.put(block)).rejects.toMatchObject({ code: 'closed' });
    await expect(first.markFile?.write(utf8('late'), {})).rejects.toMatchObject({ code: 'closed' });
    await first.close();
    const newToken = await second.deleteToken();
    expect(await second.delete(block.address, { token })).toBe(false);
    expect(await second.delete(block.address, { token: newToken })).toBe(true);
    await kept.dropAll();
    expect(await isUnlocked(path)).toBe(false);
    await second.close();
    expect(await isUnlocked(path)).toBe(true);
  });

  test('is opened again if its directory was replaced', async () => {
    const { path, open } = await afterFirstRun();
    await rename(path, `${path}-old`);
    await cp(`${path}-old`, path, { recursive: true });
    const second = await open();
    expect(await second.put(block)).toBe('present');
    await second.close();
  });

  test.each(['put', 'stat'])('notices in a %s that the segment was truncated', async (call) => {
    const { path, open } = await afterFirstRun();
    await truncate(join(path, segmentPath(1)), 100);
    const second = await open();
    const answer = await (call === 'put' ? second.put(block) : second.stat(block.address));
    expect([answer, second.contents?.losses]).toEqual([call === 'put' ? 'stored' : undefined, 1]);
    await second.close();
  });

  test('goes on opening when its run ends', async () => {
    const { kept, path, open } = await afterFirstRun();
    await kept.dropAll();
    await addSparseBlocks(path, { blocks: 1_000, classId: 1 });
    let next: ReturnType<typeof open> | undefined;
    const ended = await open(() => {
      next ??= open();
      throw new CopysetError('closed', 'the server is stopping');
    });
    await ended.close();
    const volume = await present(next, 'the next opening');
    expect([volume.contents === ended.contents, await volume.put(block)]).toEqual([true, 'present']);
    await volume.close();
  });
});
