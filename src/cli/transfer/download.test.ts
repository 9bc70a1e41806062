/** Several commands download the same object to the same file at once. */
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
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
