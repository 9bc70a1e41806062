/** Several commands download the same object to the same file at once. */
import { mkdtempDisposable, readdir, readFile, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { libc } from '../../../base/os/libc.ts';
import { downloadFile, type RemoteFile } from './download.ts';

const content = Buffer.from('weights');
const readAll: RemoteFile['read'] = (from, write) => write(content.subarray(from));

function download(target: string, read: RemoteFile['read']) {
  const remote = { url: 's3://models/key', bytes: content.byteLength, etag: 'etag', verifier: undefined, read };
  return downloadFile(async () => remote, target, { onBytes: () => undefined });
}

test.each([
  ['adds nothing to the finished file', false],
  ['does not publish the partial file of a third one', true],
])('a download that another has overtaken %s', async (_, hasThird) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-download-'));
  const target = join(folder.path, 'file');
  const overtaken = download(target, async (from, write) => {
    if (hasThird) await readAll(from, write);
    await download(target, readAll);
    if (hasThird) await expect(download(target, () => Promise.reject(new Error('cut off')))).rejects.toThrow();
    else await readAll(from, write);
  });
  await expect(overtaken).rejects.toThrow('another process');
  expect(await readFile(target)).toEqual(content);
});

test('a download resumes from a slower one, whose damaged bytes do not reach the finished file', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-download-'));
  const target = join(folder.path, 'file');
  const slower = download(target, async (_, write) => {
    await write(content.subarray(0, 3));
    expect(await download(target, readAll)).toMatchObject({ resumedBytes: 3 });
    await write(Buffer.from('XXXX'));
  });
  await expect(slower).rejects.toThrow('another process');
  expect(await readFile(target)).toEqual(content);
  expect(await readdir(folder.path)).toEqual(['file']);
});

test('a download does not publish the unverified file of another, even if it has the right size', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-download-'));
  const target = join(folder.path, 'file');
  const first = download(target, async (from, write) => {
    await readAll(from, write);
    await download(target, readAll);
    const third = download(target, async (_, writeThird) => {
      await writeThird(Buffer.from('damaged'));
      throw new Error('cut off');
    });
    await expect(third).rejects.toThrow('cut off');
  });
  await expect(first).rejects.toThrow('another process');
  expect(await readFile(target)).toEqual(content);
});

test.skipIf(libc === undefined)(
  'a resumption needs no second file, so an interruption of it loses nothing',
  async () => {
    await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-download-'));
    const target = join(folder.path, 'file');
    const cutOff = download(target, async (_, write) => {
      await write(content.subarray(0, 3));
      throw new Error('cut off');
    });
    await expect(cutOff).rejects.toThrow('cut off');
    const [partial = ''] = await readdir(folder.path);
    const { ino } = await stat(join(folder.path, partial));
    expect(await download(target, readAll)).toMatchObject({ resumedBytes: 3 });
    expect(await readFile(target)).toEqual(content);
    expect(await stat(target)).toMatchObject({ ino });
  },
);
