/** Jobs on a store with a block that has no intact copy: they do the rest, end, and report it. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { seededRandom } from '../../src/base/random.ts';
import { S3Client } from '../support/client.ts';
import { type DevProcess, startDev } from '../support/dev-process.ts';
import { runHere } from '../support/run-command.ts';
import { copiesOn, flipByte } from '../support/segment-frames.ts';

const bodyOf = (number: number) => seededRandom(number).bytes(100_000 + number);
const damaged = 3;

let folder: string;
let dev: DevProcess;
let client: S3Client;
const run = (...args: readonly string[]) => runHere(...args, '--dir', join(folder, 'store'));

/** A bucket with one copy of each object, and another kind of volume. */
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-damaged-'));
  dev = await startDev(join(folder, 'store'));
  client = new S3Client(dev.ready);
  expect((await run('volume', 'add', join(folder, 'other'), '--kind', 'nvme')).code).toBe(0);
  expect((await run('bucket', 'create', 'models', '--copies', '1')).code).toBe(0);
  for (let number = 0; number < 10; number++) await client.put('models', `${number}`, bodyOf(number));
  for (const { path } of dev.ready.volumes)
    for (const copy of (await copiesOn(path)).values())
      if (copy.payloadBytes === bodyOf(damaged).byteLength) await flipByte(copy, 70_000);
});

afterEach(async () => {
  client[Symbol.dispose]();
  await dev.end('SIGKILL');
  await rm(folder, { recursive: true });
});

test('a bucket moves to another kind of volume except for the damaged object, which is named', async () => {
  const { code, out } = await run('bucket', 'placement', 'models', 'nvme=1', '--copies', '1', '--force');
  expect(code, out).toBe(3);
  const last = JSON.parse(out.trim().split('\n').at(-1) ?? '') as unknown;
  expect(last).toMatchObject({
    state: 'failed',
    error: expect.stringContaining('1 object could not be read intact') as unknown,
    findings: [{ where: `s3://models/${damaged}`, problem: expect.stringContaining('no valid copy') as unknown }],
  });
  const moved = await copiesOn(join(folder, 'other'));
  expect(moved.size).toBe(9);

  await client.put('models', `${damaged}`, bodyOf(damaged));
  expect((await run('bucket', 'placement', 'models', 'nvme=1', '--copies', '1', '--force')).code).toBe(0);
});

test('a scrub that cannot repair everything says how many blocks are left, and fails', async () => {
  const { code, out } = await run('scrub');
  expect(out).toContain('1 block has no intact copy');
  expect(code).toBe(3);
});
