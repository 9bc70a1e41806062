import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommand } from '../../../test/support/run-command.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../test/support/s3-api.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { S3Client } from '../../clients/s3/client.ts';
import { openS3Client } from '../../clients/s3/open-s3-client.ts';

let api: TestS3Api;
let client: S3Client;
let folder: string;

const bucket = 'bucket';
const at = (key: string) => ({ bucket, key });

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-export-test-'));
  api = await startTestS3Api();
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
});

afterAll(async () => {
  client.close();
  await api.server.abort();
  await rm(folder, { recursive: true });
});

const exportTo = (directory: string, ...options: readonly string[]) => {
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const environment = { COPYSET_STATE_DIR: join(folder, 'state') };
  return runCommand(['export', `s3://${bucket}`, directory, '--endpoint', endpoint, ...options], environment);
};

test('objects become files with the same names, and a repeated export copies only changes', async () => {
  const directory = join(folder, 'files');
  const large = seededRandom(2).bytes(100_000); // its ETag is not an MD5
  const objects = { a: 'one', 'b/c': 'two', 'b/large': large, 'a/b': 'below a', '../x': 'outside', 'd/': '' };
  for (const [key, body] of Object.entries(objects)) await client.put(at(key), Buffer.from(body));
  expect(await exportTo(directory)).toMatchObject({ code: 0, last: { copied: 5, unchanged: 1, renamed: 2 } });
  const files = await readdir(directory, { recursive: true });
  expect(files.toSorted()).toEqual(
    ['a', 'b', 'b/c', 'b/large', 'copyset-renamed', 'copyset-renamed/..%2Fx', 'copyset-renamed/a%2Fb', 'd'].toSorted(),
  );
  expect(await readFile(join(directory, 'b/large'))).toEqual(Buffer.from(large));
  const [page] = await Array.fromAsync(client.list(bucket, { prefix: 'b/c' }));
  expect((await stat(join(directory, 'b/c'))).mtimeMs).toBe(page?.objects[0]?.modifiedAtMs);

  expect(await exportTo(directory)).toMatchObject({ code: 0, last: { copied: 0, unchanged: 6 } });
  await client.put(at('a'), utf8('new'));
  expect(await exportTo(directory)).toMatchObject({ code: 0, last: { copied: 1, unchanged: 5 } });
  expect(await readFile(join(directory, 'a'), 'utf8')).toBe('new');
});

test('files that others wrote or changed are kept and reported, unless --overwrite is given', async () => {
  const directory = join(folder, 'of others');
  await mkdir(directory);
  await client.put(at('theirs'), utf8('object'));
  await writeFile(join(directory, 'theirs'), 'precious');
  expect(await exportTo(directory)).toMatchObject({ code: 3, last: { conflict: 1 } });
  await client.put(at('a'), utf8('newer'));
  await writeFile(join(directory, 'a'), 'edited');
  expect(await exportTo(directory)).toMatchObject({ code: 3, last: { copied: 0, conflict: 2 } });
  expect(await readFile(join(directory, 'theirs'), 'utf8')).toBe('precious');
  expect(await readFile(join(directory, 'a'), 'utf8')).toBe('edited');
  expect(await exportTo(directory, '--overwrite')).toMatchObject({ code: 0, last: { copied: 2, overwritten: 2 } });
  expect(await readFile(join(directory, 'theirs'), 'utf8')).toBe('object');
});

test('a failed export leaves no partial files', async () => {
  const directory = join(folder, 'failed');
  await mkdir(join(directory, 'a', 'below'), { recursive: true }); // a file cannot replace it
  expect(await exportTo(directory, '--overwrite')).toMatchObject({ code: 3, last: { failed: 1, overwritten: 0 } });
  expect((await readdir(directory)).filter((name) => name.endsWith('.part'))).toEqual([]);
});

test('--delete is refused for files', async () => {
  const { code, err } = await exportTo(join(folder, 'none'), '--delete');
  expect(code).not.toBe(0);
  expect(err).toContain('--delete works only between buckets');
});

test('a checkpoint has no last file while one of its shards is outdated', async () => {
  const directory = join(folder, 'checkpoints');
  const step = join(directory, 'run/step-1');
  await client.changeCheckpointRules(bucket, { put: { pattern: '*/step-{step}/', lastFile: 'done' } });
  const save = async (text: string) => {
    for (const name of ['x', 'y', 'done']) await client.put(at(`run/step-1/${name}`), utf8(text));
  };
  await save('first');
  expect(await exportTo(directory)).toMatchObject({ code: 0 });
  await save('second');
  // The size differs from the object's, because both may get the same time, and the file would then count as a copy.
  await writeFile(join(step, 'y'), 'edited by hand');
  expect(await exportTo(directory)).toMatchObject({ code: 3 });
  expect(await readdir(step)).toEqual(['x', 'y']);
  expect(await exportTo(directory, '--overwrite')).toMatchObject({ code: 0 });
  expect(await readFile(join(step, 'done'), 'utf8')).toBe('second');
});
