import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { S3Client } from '../../../test/support/client.ts';
import { CopysetError, connectAdmin, type Server, type StartOptions, startServer } from './index.ts';

/** The temporary directory of the system, for one test. */
let temporary: string;

beforeEach(async () => {
  temporary = await mkdtemp(join(tmpdir(), 'copyset-library-'));
  vi.stubEnv('TMPDIR', temporary);
});

afterEach(async () => {
  vi.unstubAllEnvs();
  await rm(temporary, { recursive: true });
});

function clientOf({ endpoint, credentials }: Server): S3Client {
  return new S3Client({ endpoint, ...credentials });
}

const urlOf = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);

/** The large objects take shared memory, and the clients keep their connections open. */
const program = `
  import assert from 'node:assert';
  import { startServer } from ${urlOf('./index.ts')};
  import { S3Client } from ${urlOf('../../../test/support/client.ts')};
  const listeners = process.eventNames();
  {
    await using first = await startServer();
    await using second = await startServer({ volumes: 3, logLevel: 'debug', auditWrites: 'on' });
    for (const { admin, endpoint, credentials } of [first, second]) {
      await admin.createBucket({ bucket: 'bucket' });
      await new S3Client({ endpoint, ...credentials }).put('bucket', 'key', Buffer.alloc(2 ** 20));
    }
    assert.deepEqual(process.eventNames(), listeners);
  }
  // The pipes are stdin, stdout and stderr. A request of the file system can still be listed just after it has ended.
  assert.deepEqual(process.getActiveResourcesInfo().filter((kind) => !/^(PipeWrap|FSReq)/.test(kind)), []);`;

test.each(['a file', '--eval'])('a plain Node program from %s prints nothing and ends by itself', async (source) => {
  await writeFile(join(temporary, 'program.mjs'), program);
  const args = source === '--eval' ? ['--input-type=module', '--eval', program] : ['program.mjs'];
  const options = { cwd: temporary, env: { TMPDIR: temporary }, timeout: 60_000 };
  expect(await promisify(execFile)(process.execPath, args, options)).toEqual({ stdout: '', stderr: '' });
  expect(await readdir(temporary)).toEqual(['program.mjs']);
});

test('two stores in one process are independent, and ignore the environment', async () => {
  vi.stubEnv('COPYSET_REGION', 'from-environment');
  await using first = await startServer();
  await using second = await startServer({ region: 'eu-1', volumes: 3, blockBytes: '1MiB', lostAfterMs: 2_000 });
  await second.admin.createBucket({ bucket: 'bucket' });
  expect([first.region, second.region]).toEqual(['us-east-1', 'eu-1']);
  expect(await first.admin.listBuckets()).toEqual([]);

  await Promise.all([first.stop(), first.stop().then(() => expect(existsSync(first.directory)).toBe(false))]);
  await expect(first.admin.status()).rejects.toMatchObject({ code: 'not_serving' });
  expect(await connectAdmin(second.directory).listBuckets()).toMatchObject([{ copies: 3, blockBytes: 2 ** 20 }]);
});

test('a store in a given directory keeps its objects and its key', async () => {
  const directory = join(temporary, 'store');
  await using first = await startServer({ directory });
  using writer = clientOf(first);
  await writer.createBucket('bucket');
  await writer.put('bucket', 'key', Buffer.from('abc'));
  await expect(startServer({ directory })).rejects.toMatchObject({ code: 'volume.locked' });
  await first.stop();

  await using second = await startServer({ directory });
  using reader = clientOf({ ...second, credentials: first.credentials });
  expect((await reader.get('bucket', 'key'))?.body.toString()).toBe('abc');
});

test('onLog receives the lines of the log', async () => {
  const lines: string[] = [];
  await using server = await startServer({ logLevel: 'debug', onLog: (line) => lines.push(line) });
  using client = clientOf(server);
  await client.createBucket('bucket');
  await expect
    .poll(() => lines.map((line) => JSON.parse(line) as unknown))
    .toContainEqual(expect.objectContaining({ message: 'Request completed.' }));
});

test.each([
  [{ volume: 3 }, 'unknown option volume; did you mean volumes?'],
  [{ dir: 'data' }, 'unknown option dir; did you mean directory?'],
  [{ memoryBytes: 1 }, 'memoryBytes is "1B"; expected 64MiB..1TiB'],
  [{ listen: '9000' }, 'listen is "9000"; expected HOST:PORT'],
  [{ listen: 9000 }, 'listen is "(a value of type number)"; expected HOST:PORT'],
  [{ tlsCert: 'cert.pem' }, 'TLS needs both'],
  [{ replicas: 3 }, '3 copies need at least 3 volumes'],
  [{ signal: AbortSignal.abort() }, 'aborted'],
])('a start with %o fails and leaves no directory', async (options, message) => {
  const starting = startServer(options as StartOptions);
  await expect(starting).rejects.toThrow(message);
  await expect(starting).rejects.toBeInstanceOf(CopysetError);
  expect(await readdir(temporary)).toEqual([]);
});

test('a start on a port that is in use fails and leaves no directory', async () => {
  await using first = await startServer({ directory: join(temporary, 'store') });
  await expect(startServer({ listen: new URL(first.endpoint).host })).rejects.toThrow('in use');
  expect(await readdir(temporary)).toEqual(['store']);
});
