/** Commands send many small files in batches, and remember which files they need not read again. */
import { existsSync } from 'node:fs';
import { open, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { testKey } from '../../../../test/support/s3-api.ts';
import { isBatch, type Unruly } from '../../../../test/support/unruly-proxy.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { systemClock } from '../../../base/clock.ts';
import { libc } from '../../../base/os/libc.ts';
import { seededRandom } from '../../../base/random.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import { fileSystemOf } from './file-systems.ts';

let box: CommandSandbox;

beforeEach(async () => {
  box = await CommandSandbox.start('a key for one prefix');
  box.proxy.passesBatches = true;
});

afterEach(() => box[Symbol.asyncDispose]());

const oddNames = ['a b+c%', 'größe/😀', `${'long'.repeat(50)}/name`, 'line\nbreak', 'part-1.x', '_index.json'];

function filesOf(folder: string, count = 120, text = 'sample') {
  const names = [...oddNames, ...Array.from({ length: count - oddNames.length }, (_, at) => `part-${at % 3}/${at}`)];
  return Object.fromEntries(names.map((name, at) => [`${folder}/${name}`, at === 9 ? '' : `${text} ${name}`]));
}

/** Returns the totals of a command, and the requests that it has sent. */
async function run(...args: readonly string[]) {
  box.proxy.asked.length = 0;
  const { code, last, lines, err } = await box.run(...args);
  const asked = box.proxy.asked.map(({ method, target }) => `${method} ${target}`);
  return { code, copied: last.objects, unchanged: last.unchanged, asked, problems: err + JSON.stringify(lines) };
}

test.each(['batches', 'single requests'])('files go up, across and down with %s', async (how) => {
  if (how !== 'batches') box.proxy.decide = (asked) => (isBatch(asked) ? 'deny' : undefined);
  const count = how === 'batches' ? 270 : 30;
  await box.writeFiles(filesOf('from', count));
  const steps = [box.path('from'), box.url('one'), box.url('two'), box.path('to')];
  for (let at = 1; at < steps.length; at++) {
    const { asked, problems, ...totals } = await run('cp', '-r', steps[at - 1] as string, steps[at] as string);
    expect(totals, problems).toEqual({ code: 0, copied: count, unchanged: 0 });
    if (how === 'batches') expect(asked.length).toBeLessThan(100);
    else expect(asked.filter((line) => isBatch({ target: line })).length).toBeLessThanOrEqual(2);
  }
  expect(await box.files()).toEqual({ ...filesOf('from', count), ...filesOf('to', count) });
  const info = await box.client.head(box.object('two/part-0/0'), { withChecksum: true });
  expect(info.checksum?.kind).toBe('sha256');
});

test('a denied entry fails alone, holds back its last file, and is not moved', async () => {
  const objects = 'arn:aws:s3:::bucket/home';
  await box.usePolicy([
    { Effect: 'Allow', Action: 's3:*', Resource: ['arn:aws:s3:::bucket', `${objects}/*`] },
    { Effect: 'Deny', Action: 's3:PutObject', Resource: `${objects}/to/part-1/100` },
  ]);
  await box.writeFiles({ ...filesOf('from'), 'from/part-1/_SUCCESS': '', 'from/part-2/_SUCCESS': '' });
  expect(await run('mv', '-r', box.path('from'), box.url('to'))).toMatchObject({ code: 3, copied: 120 });
  const { 'to/part-1/100': denied, ...others } = filesOf('to');
  expect(await box.objects()).toEqual({ ...others, 'to/part-2/_SUCCESS': '' });
  expect((await box.files())['from/part-1/100']).toBe(denied);
});

test.each(['cut', 'lose', 'throttle'] as const)('entries are repeated after the trouble "%s"', async (trouble) => {
  const seen = new Map<string, number>();
  // The first request of each kind only asks whether there are batches.
  box.proxy.decide = (asked) =>
    isBatch(asked) && seen.set(asked.target, (seen.get(asked.target) ?? 0) + 1).get(asked.target) === 2
      ? trouble
      : undefined;
  await box.writeFiles(filesOf('from', 50));
  expect(await run('sync', box.path('from'), box.url('one'))).toMatchObject({ code: 0, copied: 50 });
  expect(await run('sync', box.url('one'), box.path('to'))).toMatchObject({ code: 0, copied: 50 });
  expect(await box.files()).toEqual({ ...filesOf('from', 50), ...filesOf('to', 50) });
});

/** Lets every batch with entries fail. The first request of each kind only asks whether there are batches. */
function spoilBatches(trouble: Unruly): void {
  const seen = new Set<string>();
  box.proxy.decide = (asked) => {
    const isFirst = !seen.has(asked.target);
    seen.add(asked.target);
    return isBatch(asked) && !isFirst ? trouble : undefined;
  };
}

test('files arrive one by one if their batch always breaks, as at an edge that cannot read one of them', async () => {
  await box.putObjects(filesOf('from', 30));
  spoilBatches('cut');
  expect(await run('sync', box.url('from'), box.path('to'))).toMatchObject({ code: 0, copied: 30 });
  expect(await box.files()).toEqual(filesOf('to', 30));
});

test('a client waits in vain for only one batch', async () => {
  const connection = { endpoint: box.proxy.endpoint, credentials: testKey, usesBatches: true };
  const limits = { stallTimeoutMs: 500 };
  const client = openS3Client({ ...connection, limits, clock: systemClock, random: seededRandom(1) });
  using _ = { [Symbol.dispose]: () => client.close() };
  await box.putObjects({ a: 'a' });
  spoilBatches('hang');
  for (const _ of [1, 2]) await Promise.all(Array.from({ length: 5 }, () => client.head(box.object('a'))));
  expect(box.proxy.asked.filter(isBatch).length).toBeLessThanOrEqual(2);
});

test('a command ends with one error if the store vanishes while hundreds of files wait', async () => {
  box.proxy.decide = (asked) => (isBatch(asked) ? 'deny' : undefined);
  box.proxy.before = async () => box.proxy.asked.length === 20 && box.proxy.close();
  await box.writeFiles(filesOf('from'));
  const { code, lines } = await box.run('sync', box.path('from'), box.url('to'));
  expect(code).not.toBe(0);
  expect(lines.filter(({ state }) => state === 'failed').length).toBeLessThan(20);
});

test('an import reads each small object once, and keeps its headers and tags', async () => {
  await box.usePolicy([{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  await box.putObjects(filesOf('from', 50));
  const headers = { contentDisposition: 'attachment; filename="größe"', metadata: { author: 'Zoë' } };
  await box.client.put(box.object('from/described'), Buffer.from('text'), { headers, tags: { kind: 'x' } });
  const flags = ['--from-endpoint', box.proxy.endpoint, '--from-credentials', await box.credentialsFile()];
  const first = await run('import', box.url('from'), box.url('to'), ...flags);
  expect(first, first.problems).toMatchObject({ code: 0 });
  expect(first.asked.filter((line) => /^(GET|HEAD|PUT) [^?]*\/part-\d\/\d+$/.test(line)).length).toBeLessThan(44);
  expect(await box.objects()).toMatchObject(filesOf('to', 50));
  expect((await box.client.head(box.object('to/described'))).headers).toMatchObject(headers);
  expect(await box.client.getTags(box.object('to/described'))).toEqual({ kind: 'x' });
  // Only an object that an import has marked as its own is replaced.
  await box.putObjects(filesOf('from', 50, 'newer'));
  expect(await run('import', box.url('from'), box.url('to'), ...flags)).toMatchObject({ code: 0 });
  expect(await box.objects()).toMatchObject(filesOf('to', 50, 'newer'));
});

describe.skipIf(libc === undefined || (await fileSystemOf(tmpdir())) !== 'disk')('known files', () => {
  /** Files are remembered only once the clock of their file system has moved on. */
  const settle = () => sleep(50);
  const upload = () => run('sync', box.path('from'), box.url('to'));
  const download = () => run('sync', box.url('to'), box.path('copy'));
  const isListing = (line: string) => line.includes('list-type=2');

  async function changeSecretly(path: string, text: string) {
    const before = await stat(path, { bigint: true });
    await writeFile(path, text);
    await utimes(path, Number(before.mtimeMs) / 1000, Number(before.mtimeMs) / 1000);
    expect(await stat(path, { bigint: true })).toMatchObject({ size: before.size, mtimeNs: before.mtimeNs });
  }

  beforeEach(async () => {
    await box.writeFiles({ ...filesOf('from', 30), 'from/weights': 'old' });
    await utimes(box.path('from/weights'), 1e9, 1e9);
    await settle();
    expect(await upload()).toMatchObject({ code: 0, copied: 31 });
  });

  test('an unchanged tree costs only listings, in all directions', async () => {
    const copy = () => run('sync', box.url('to'), box.url('other'));
    await Promise.all([download(), copy()]);
    for (const again of [upload, download, copy]) {
      const { asked, unchanged } = await again();
      expect([unchanged, asked.filter((line) => !isListing(line))]).toEqual([31, []]);
    }
  });

  test('a file that changes without a new size or modification time is uploaded', async () => {
    await changeSecretly(box.path('from/weights'), 'new');
    expect(await upload()).toMatchObject({ copied: 1, unchanged: 30 });
    expect((await box.objects())['to/weights']).toBe('new');
  });

  test('such a file is also downloaded again', async () => {
    await download();
    await utimes(box.path('copy/weights'), 1e9, 1e9);
    await settle();
    await download();
    await changeSecretly(box.path('copy/weights'), 'bad');
    expect(await download()).toMatchObject({ copied: 1, unchanged: 30 });
    expect((await box.files())['copy/weights']).toBe('old');
  });

  test('an object that was replaced or deleted is uploaded again', async () => {
    await box.putObjects({ 'to/weights': 'bad' });
    await box.client.delete(box.object('to/part-0/0'));
    expect(await upload()).toMatchObject({ copied: 2, unchanged: 29 });
    expect(await box.objects()).toEqual({ ...filesOf('to', 30), 'to/weights': 'old' });
  });

  test('a file that another program has open is not remembered, because it may be mapped', async () => {
    await using writer = await open(box.path('from/weights'), 'r+');
    await writer.write('new');
    await settle();
    await upload();
    expect((await upload()).asked.filter((line) => !isListing(line))).toEqual(['HEAD /bucket/home/to/weights']);
  });

  test('a known last file returns after the files of its folder were replaced', async () => {
    await box.writeFiles({ 'from/_SUCCESS': '' });
    await settle();
    await upload();
    await box.writeFiles({ 'from/weights': 'new' });
    await upload();
    expect(await box.objects()).toMatchObject({ 'to/_SUCCESS': '', 'to/weights': 'new' });
  });

  test('a damaged record, or a state directory that cannot be written, only costs time', async () => {
    const state = join(box.environment.XDG_STATE_HOME as string, 'copyset/files');
    for (const name of await readdir(state)) await writeFile(join(state, name), '[["weights",');
    expect(await upload()).toMatchObject({ code: 0, copied: 0, unchanged: 31 });
    await rm(state, { recursive: true });
    await writeFile(state, '');
    expect(await upload()).toMatchObject({ code: 0, copied: 0, unchanged: 31 });
    expect(existsSync(state)).toBe(true);
  });

  test('a few files cost a few requests, however many other objects the target has', async () => {
    const others = Array.from({ length: 2100 }, (_, at) => box.object(`to/other/${at}`));
    await mapBounded(others, 32, (path) => box.client.put(path, []));
    const { asked, unchanged } = await upload();
    expect([unchanged, asked.length]).toEqual([31, 2]);
  });
});
