import { mkdir, mkdtemp, readdir, readFile, rm, stat, symlink, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { Semaphore } from '../../src/base/async/semaphore.ts';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { copyRanges } from '../../src/cli/client/transfer/copy-remote.ts';
import type { S3Client, S3Path } from '../../src/clients/s3/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import { UploadStates } from '../../src/clients/transfer/upload-states.ts';
import { CopysetProgram, type DevProcess, startDev } from '../support/dev-process.ts';
import { bytesOf } from '../support/load/content.ts';
import { runWithText } from '../support/run-command.ts';

const largeBytes = 120 * MiB + 17;

let store: string;
let folder: string;
let dev: DevProcess;
let client: S3Client;
let large: Buffer;

beforeAll(async () => {
  store = await mkdtemp(join(tmpdir(), 'copyset-transfer-'));
  dev = await startDev(join(store, 'store'));
  client = openS3Client({ ...dev.ready, credentials: dev.ready, clock: systemClock, random: systemRandom });
  await client.createBucket('models');
  large = bytesOf({ seed: 7, bytes: largeBytes });
});

afterAll(async () => {
  client.close();
  await dev.end('SIGKILL');
  await rm(store, { recursive: true });
});

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-files-'));
});

afterEach(async () => {
  await rm(folder, { recursive: true });
  for await (const { objects } of client.list('models')) await client.deleteObjects('models', objects);
});

type Line = Record<string, unknown>;
type Ran = { readonly code: number | null; readonly err: string; readonly out: string; readonly lines: Line[] };

function launch(args: readonly string[], environment: Record<string, string> = {}): CopysetProgram {
  const variables = Object.entries({ AWS_ENDPOINT_URL: '', XDG_STATE_HOME: join(folder, 'state'), ...environment });
  return new CopysetProgram(args, { under: ['env', ...variables.map((pair) => pair.join('='))] });
}

async function ended(program: CopysetProgram): Promise<Ran> {
  return withLines({ code: await program.ended, out: program.out, err: program.err });
}

function withLines({ code, out, err }: Omit<Ran, 'lines'>): Ran {
  const lines = out.startsWith('{')
    ? out
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line) as Line)
    : [];
  return { code, out, err, lines };
}

/** Runs the command in this process, because a start of the program takes longer than most commands. */
async function run(...args: readonly string[]): Promise<Ran> {
  const environment = { AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '', XDG_STATE_HOME: join(folder, 'state') };
  return withLines(await runWithText([...args, '--dir', join(store, 'store')], environment, false));
}

async function keys(prefix = ''): Promise<string[]> {
  const found: string[] = [];
  for await (const { objects } of client.list('models', { prefix })) found.push(...objects.map(({ key }) => key));
  return found;
}

async function put(key: string, body: Uint8Array = Buffer.from(key)): Promise<void> {
  await client.put({ bucket: 'models', key }, body);
}

/** The number of bytes in unfinished uploads. */
async function openBytes(): Promise<number> {
  let bytes = 0;
  for await (const uploads of client.listUploads('models'))
    for (const { key, uploadId } of uploads)
      for await (const parts of client.listParts({ bucket: 'models', key, uploadId }))
        for (const part of parts) bytes += part.bytes;
  return bytes;
}

/** Waits until the number does not change any more, because parts may still be arriving. */
async function settledBytes(): Promise<number> {
  for (let before = -1; ;) {
    const bytes = await openBytes();
    if (bytes === before) return bytes;
    before = bytes;
    await systemClock.sleep(500);
  }
}

describe('cp', () => {
  test('a directory is uploaded and downloaded unchanged, with unusual file names', async () => {
    const names = ['a', 'b c/d', 'b c/%41+&=#?', 'ä/😀/é', 'empty', '.hidden', 'x'.repeat(200), '~/"\'<>'];
    for (const [seed, name] of names.entries()) {
      const path = join(folder, 'from', name);
      await mkdir(join(path, '..'), { recursive: true });
      await writeFile(path, bytesOf({ seed, bytes: name === 'empty' ? 0 : 1000 * seed + 1 }));
    }
    const up = await run('cp', '--recursive', join(folder, 'from'), 's3://models/tree');
    expect([up.code, up.lines.at(-1)], up.err).toMatchObject([0, { state: 'done', objects: names.length, failed: 0 }]);
    expect((await keys()).toSorted()).toEqual(names.map((name) => `tree/${name}`).toSorted());
    const down = await run('cp', '-r', 's3://models/tree/', join(folder, 'to'));
    expect([down.code, down.lines.at(-1)?.objects], down.err).toEqual([0, names.length]);
    for (const name of names)
      expect((await readFile(join(folder, 'to', name))).equals(await readFile(join(folder, 'from', name)))).toBe(true);
    expect(await readdir(join(folder, 'to'), { recursive: true })).toHaveLength(names.length + 4);
  });

  test('a target that is a directory or ends with a slash keeps the file name', async () => {
    await writeFile(join(folder, 'weights'), 'x');
    expect((await run('cp', join(folder, 'weights'), 's3://models')).code).toBe(0);
    expect((await run('cp', join(folder, 'weights'), 's3://models/sub/')).code).toBe(0);
    expect((await run('cp', 's3://models/weights', 's3://models/other/')).code).toBe(0);
    expect(await keys()).toEqual(['other/weights', 'sub/weights', 'weights']);
    await mkdir(join(folder, 'down'));
    expect((await run('cp', 's3://models/weights', join(folder, 'down'))).code).toBe(0);
    expect(await readdir(join(folder, 'down'))).toEqual(['weights']);
  });

  test('keys that would be written outside the target are rejected, the others are downloaded', async () => {
    const bad = ['..', '../evil', 'a/../../evil', '/etc/evil', 'a//b', './c', 'd/.', 'y'.repeat(300)];
    for (const key of [...bad.map((name) => `t/${name}`), 't/good', 't/back\\slash', 't/😀/ok', 't/marker/'])
      await put(key, Buffer.from(key === 't/marker/' ? '' : key));
    const { code, lines } = await run('cp', '-r', 's3://models/t', join(folder, 'in/to'));
    expect([code, lines.at(-1)]).toMatchObject([3, { state: 'failed', objects: 3, failed: bad.length }]);
    const failed = lines
      .filter(({ state }) => state === 'failed')
      .map(({ from }) => from)
      .filter((each) => typeof each === 'string');
    expect(failed.toSorted()).toEqual(bad.map((name) => `s3://models/t/${name}`).toSorted());
    const written = await readdir(folder, { recursive: true });
    expect(written.filter((name) => !/^state(\/copyset(\/files(\/[0-9a-f]{64})?)?)?$/.test(name)).toSorted()).toEqual([
      'in',
      'in/to',
      'in/to/back\\slash',
      'in/to/good',
      'in/to/😀',
      'in/to/😀/ok',
    ]);
    expect((await run('cp', 's3://models/t/..', `${join(folder, 'in')}/`)).code).toBe(2);
  });

  test('an object whose name is a directory in the target fails and leaves no file', async () => {
    for (const key of ['p/a', 'p/b']) await client.put({ bucket: 'models', key }, Buffer.from(key));
    await mkdir(join(folder, 'to/a'), { recursive: true });
    const { code, err, out } = await run('cp', '-r', 's3://models/p/', join(folder, 'to'));
    expect(code).toBe(3);
    expect(out + err).toContain('it is a directory');
    expect((await readdir(join(folder, 'to'))).sort()).toEqual(['a', 'b']);
  });

  test('symbolic links are not followed, neither in the target nor in the source', async () => {
    await put('t/link/x');
    await mkdir(join(folder, 'to'));
    await mkdir(join(folder, 'outside'));
    await symlink(join(folder, 'outside'), join(folder, 'to/link'));
    const { code, lines } = await run('cp', '-r', 's3://models/t', join(folder, 'to'));
    expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('because of a symbolic link')]);
    expect(await readdir(join(folder, 'outside'))).toEqual([]);
    const up = await run('cp', '-r', join(folder, 'to'), 's3://models/up');
    expect([up.code, up.err, await keys('up')]).toEqual([
      0,
      expect.stringContaining('to/link: a link to a directory'),
      [],
    ]);
  });

  test('an interrupted upload continues with the parts that exist', async () => {
    const path = join(folder, 'large');
    await writeFile(path, large);
    const args = ['cp', path, 's3://models/large', '--part-bytes', '5MiB'];
    const first = launch([...args, '--parallel', '1', '--dir', join(store, 'store')]);
    while ((await openBytes()) < 20 * MiB) await systemClock.sleep(25);
    first.signal('SIGKILL');
    expect(await first.ended).toBeNull();
    const held = await settledBytes();
    expect(held).toBeLessThan(largeBytes);
    expect(await dev.status()).toMatchObject({ openUploads: { bytes: held, isAll: true } });
    const used = await run('du', 's3://models');
    expect(used.lines).toEqual([
      { where: 's3://models/', objects: 0, bytes: 0, distinctBytes: 0, uploads: 1, uploadBytes: held },
    ]);
    const again = await run(...args);
    expect([again.code, again.lines.at(-1)], again.err).toMatchObject([0, { bytes: largeBytes, state: 'done' }]);
    expect(again.lines.at(-1)?.resumedBytes).toBeGreaterThanOrEqual(20 * MiB);
    const back = await client.getBytes({ bucket: 'models', key: 'large' }, { maxBytes: largeBytes });
    expect(large.equals(back)).toBe(true);
    expect([await openBytes(), await readdir(join(folder, 'state/copyset'))]).toEqual([0, []]);
  });

  test('if the file has changed, the upload starts again and the old parts are deleted', async () => {
    const path = join(folder, 'large');
    await writeFile(path, large.subarray(0, 60 * MiB));
    const args = ['cp', path, 's3://models/large', '--part-bytes', '5MiB'];
    const first = launch([...args, '--parallel', '1', '--dir', join(store, 'store')]);
    while ((await openBytes()) < 10 * MiB) await systemClock.sleep(25);
    first.signal('SIGKILL');
    await first.ended;
    const other = bytesOf({ seed: 8, bytes: 30 * MiB });
    await writeFile(path, other);
    const again = await run(...args);
    expect([again.code, again.lines.at(-1)?.resumedBytes], again.err).toEqual([0, 0]);
    expect(other.equals(await client.getBytes({ bucket: 'models', key: 'large' }, { maxBytes: largeBytes }))).toBe(
      true,
    );
    expect(await openBytes()).toBe(0);
  });

  test('an interrupted download continues from its partial file if the object is the same', async () => {
    await put('large', large);
    const args = ['cp', 's3://models/large', join(folder, 'to/large')];
    await mkdir(join(folder, 'to'));
    const [, partBytes] = await killed(args);
    const again = await run(...args);
    expect([again.code, again.lines.at(-1)?.resumedBytes], again.err).toEqual([0, partBytes]);
    expect(await readdir(join(folder, 'to'))).toEqual(['large']);
    expect(large.equals(await readFile(join(folder, 'to/large')))).toBe(true);

    await rm(join(folder, 'to/large'));
    await killed(args);
    const other = bytesOf({ seed: 9, bytes: 9 * MiB });
    await put('large', other);
    const anew = await run(...args);
    expect([anew.code, anew.lines.at(-1)?.resumedBytes]).toEqual([0, 0]);
    expect(other.equals(await readFile(join(folder, 'to/large')))).toBe(true);
  });

  test('wrong bytes in a partial file are detected, and the target is not created', async () => {
    const path = join(folder, 'from');
    await writeFile(path, large);
    expect((await run('cp', path, 's3://models/large')).code).toBe(0);
    const args = ['cp', 's3://models/large', join(folder, 'to/large')];
    await mkdir(join(folder, 'to'));
    const [part, partBytes] = await killed(args);
    await truncate(part, partBytes - 1);
    await writeFile(part, 'x', { flag: 'a' });
    const { code, err } = await run(...args);
    expect([code, err]).toEqual([2, expect.stringContaining('does not match the checksum from its upload')]);
    expect(await readdir(join(folder, 'to'))).toEqual([]);
    expect((await run(...args)).code).toBe(0);
    expect(large.equals(await readFile(join(folder, 'to/large')))).toBe(true);
  });

  /** Kills a download in the middle. Returns the partial file and its size. */
  async function killed(args: readonly string[]): Promise<[string, number]> {
    const first = launch([...args, '--parallel', '1', '--dir', join(store, 'store')]);
    const find = async () => (await readdir(join(folder, 'to'))).find((name) => name.endsWith('.part'));
    const sizeOf = async (name: string | undefined) =>
      name === undefined ? 0 : (await stat(join(folder, 'to', name)).catch(() => ({ size: 0 }))).size;
    while ((await sizeOf(await find())) < 16 * MiB) await systemClock.sleep(2);
    first.signal('SIGKILL');
    await first.ended;
    const part = join(folder, 'to', (await find()) ?? 'none');
    return [part, (await stat(part)).size];
  }

  test('an object that is copied in ranges keeps its headers, its tags, its encryption and its parts', async () => {
    const object = { headers: { contentType: 'text/x', metadata: { a: 'b' } }, tags: { stage: 'raw' } };
    const [path, to] = ['from', 'to'].map((key) => ({ bucket: 'models', key })) as [S3Path, S3Path];
    const upload = { ...path, uploadId: await client.createUpload(path, { ...object, encryption: 'AES256' }) };
    const parts = [0, 1, 2].map(async (at) => {
      const body = large.subarray(6 * at * MiB, 6 * (at + 1) * MiB);
      return { number: at + 1, etag: await client.uploadPart(upload, at + 1, body) };
    });
    await client.completeUpload(upload, await Promise.all(parts));
    const context = {
      client: { ...client, endpoint: '', [Symbol.dispose]: () => undefined },
      pieces: new Semaphore('pieces', 4, 100),
      partBytes: 5 * MiB,
      states: new UploadStates(folder),
      onBytes: () => undefined,
    };
    const info = await client.head(path);
    expect(await copyRanges({ path, info }, to, context)).toMatch(/-3$/);
    const copy = { ...(await client.head(to)), tags: await client.getTags(to) };
    expect(copy).toMatchObject({ ...object, encryption: 'AES256' });
    expect(large.subarray(0, 18 * MiB).equals(await client.getBytes(to, { maxBytes: largeBytes }))).toBe(true);
    await put('from', large.subarray(1, 18 * MiB + 1));
    await expect(copyRanges({ path, info }, to, context)).rejects.toMatchObject({ code: 'precondition_failed' });
    expect(await openBytes()).toBe(0);
  });

  test('an impossible transfer fails with a short error and an exit code', async () => {
    const missing = join(folder, 'none');
    const rows: [string[], number, string][] = [
      [['cp', missing, 's3://models/x'], 2, `cannot read ${missing}`],
      [['cp', folder, 's3://models/x'], 2, 'is a directory; use -r'],
      [['cp', 's3://models/none', join(folder, 'x')], 2, 's3://models/none does not exist\n'],
      [['cp', 's3://models/dir', join(folder, 'x')], 2, 'does not exist (1 object is under this prefix; use -r)'],
      [['cp', 's3://models', folder], 2, 'is a bucket; add a key, or use -r'],
      [['cp', missing, folder], 2, 'both are local paths'],
      [['cp', 's3:///x', folder], 2, 'has no valid bucket name'],
      [['cp', '-r', folder, 's3://nowhere'], 2, '`copyset mb s3://nowhere`'],
      [['cp', '-r', 's3://models/typo', folder], 2, 'there are no objects under s3://models/typo/'],
      [['cp', '-r', 's3://models/a', 's3://models/a/b'], 2, 'is inside'],
      [['cat', 's3://models'], 2, 'the key is missing'],
      [['rm', 's3://models/none'], 2, 's3://models/none does not exist'],
    ];
    await writeFile(join(folder, 'file'), 'x');
    await put('dir/a');
    for (const [args, code, message] of rows) {
      const ran = await run(...args);
      expect([args, ran.code, ran.err]).toEqual([args, code, expect.stringContaining(message)]);
      expect(ran.err.trimEnd().split('\n').length).toBeLessThanOrEqual(2);
    }
    expect((await readdir(folder)).toSorted()).toEqual(['file']);
  });
});

describe('the other commands', () => {
  test('mv deletes each source after its copy is complete', async () => {
    await mkdir(join(folder, 'from'));
    for (const name of ['a', 'b']) await writeFile(join(folder, 'from', name), name);
    expect((await run('mv', '-r', join(folder, 'from'), 's3://models/x')).code).toBe(0);
    expect([await readdir(join(folder, 'from')), await keys()]).toEqual([[], ['x/a', 'x/b']]);
    expect((await run('mv', 's3://models/x/a', 's3://models/y')).code).toBe(0);
    expect((await run('mv', 's3://models/x/b', join(folder, 'back'))).code).toBe(0);
    expect([await keys(), await readFile(join(folder, 'back'), 'utf8')]).toEqual([['y'], 'b']);
    await put('bad/..');
    expect((await run('mv', '-r', 's3://models/bad', join(folder, 'from'))).code).toBe(3);
    expect(await keys('bad')).toEqual(['bad/..']);
  });

  test('ls, cat and du', async () => {
    await put('dir/a', Buffer.from('hello'));
    await put('b');
    expect((await run('ls')).lines).toMatchObject([{ name: 'models' }]);
    expect((await run('ls', 's3://models')).lines).toMatchObject([{ prefix: 'dir/' }, { key: 'b', bytes: 1 }]);
    expect((await run('ls', '-r', 'models')).lines).toMatchObject([{ key: 'b' }, { key: 'dir/a', bytes: 5 }]);
    expect((await run('cat', 'models/dir/a')).out).toBe('hello');
    expect((await run('du')).lines).toEqual([
      { where: 's3://models/', objects: 2, bytes: 6, distinctBytes: 6, uploads: 0, uploadBytes: 0 },
    ]);
  });

  test('rm deletes one object; a whole prefix needs --yes', async () => {
    for (const key of ['x/a', 'x/b', 'xy', 'z']) await put(key);
    expect((await run('rm', 's3://models/z')).code).toBe(0);
    const plan = await run('rm', '-r', 's3://models/x');
    expect([plan.code, plan.lines]).toEqual([3, [{ wouldDelete: 2, bytes: 6, below: 's3://models/x/' }]]);
    expect(await keys()).toHaveLength(3);
    expect((await run('rm', '-r', '--yes', 's3://models/x')).code).toBe(0);
    expect(await keys()).toEqual(['xy']);
  });

  test('other endpoints are configured with the usual AWS variables', async () => {
    const { endpoint, accessKeyId, secretAccessKey } = dev.ready;
    const shared = {
      AWS_ENDPOINT_URL: endpoint,
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
    };
    expect((await ended(launch(['ls'], shared))).lines).toMatchObject([{ name: 'models' }]);
    const wrong = await ended(launch(['ls'], { ...shared, AWS_SECRET_ACCESS_KEY: 'wrong-secret' }));
    expect([wrong.code, wrong.err]).toEqual([2, expect.stringContaining('SignatureDoesNotMatch')]);
    const none = await ended(launch(['ls', '--endpoint', endpoint], { AWS_ACCESS_KEY_ID: '' }));
    expect([none.code, none.err]).toEqual([2, expect.stringContaining('set AWS_ACCESS_KEY_ID')]);
    const away = await ended(launch(['ls', '--dir', join(folder, 'nothing')]));
    expect([away.code, away.err]).toEqual([3, expect.stringContaining('no server is running')]);
  });

  test('a bucket can have its own quorum and block size', async () => {
    const made = await run('bucket', 'create', 'small', '--copies', '2', '--block-bytes', '1MiB');
    expect([made.code, made.lines]).toMatchObject([0, [{ name: 'small', copies: 2, writeQuorum: 2, blockBytes: MiB }]]);
    await client.put({ bucket: 'small', key: 'k' }, large.subarray(0, 3 * MiB));
    expect((await run('object', 'locations', 'small/k')).lines).toHaveLength(3);
    expect((await run('bucket', 'set', 'small', '--block-bytes', '2MiB')).code).toBe(0);
    await client.put({ bucket: 'small', key: 'l' }, large.subarray(0, 3 * MiB));
    expect((await run('object', 'locations', 'small/l')).lines).toHaveLength(2);
    expect((await run('bucket', 'set', 'small', '--md5-etags', 'off')).lines).toMatchObject([{ md5Etags: false }]);
    expect((await run('bucket', 'set', 'small', '--write-quorum', '3')).code).toBe(2);
    expect((await run('bucket', 'rm', 'small')).code).toBe(2);
    expect((await run('bucket', 'create', 'wide', '--copies', '5')).err).toContain('copies need 5 failure domains');
    await client.deleteObjects('small', [{ key: 'k' }, { key: 'l' }]);
    expect((await run('bucket', 'rm', 'small')).code).toBe(0);
    expect((await run('bucket', 'ls')).lines).toMatchObject([{ name: 'models', copies: 3 }]);
  });
});
