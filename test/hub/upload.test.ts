import { expect, test } from 'vitest';
import { startTestS3Api } from '../support/s3-api.ts';
import { lines, Uploader } from './uploader.ts';

test('a commit adds, replaces and deletes files, and older revisions stay as they were', async () => {
  await using api = await startTestS3Api();
  const hub = Uploader.of(api);
  expect((await hub.create()).body.url).toBe(`${hub.endpoint}/models/team/model`);
  expect((await hub.create()).status).toBe(409);
  expect((await hub.read())?.files).toEqual({});
  const files = { a: '1', b: '', 'c/d': '3', 'c/e/f': '4', cc: '5', 'ü ü': '6' };
  const first = await hub.commit(Object.entries(files).map(([path, content]) => lines.file(path, content)));
  await hub.commit([lines.file('a', '7'), lines.deletedFile('b'), lines.deletedFolder('c/'), lines.file('c', '8')]);
  expect((await hub.read())?.files).toEqual({ a: '7', c: '8', cc: '5', 'ü ü': '6' });
  expect((await hub.read(first.body.commitOid))?.files).toEqual(files);
});
