/** Disks that lose files or change bits without reporting an error. Each disk is a file system in an image file. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, open, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { S3Client } from '../../support/client.ts';
import { launchDev, whenReady } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';

let folder: string;

beforeEach(async ({ skip }) => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-lying-'));
  skip(spawnSync('unshare', ['--mount', 'losetup', '--find']).status !== 0, 'needs root and loop devices');
});
afterEach(() => rm(folder, { recursive: true }));

const run = (...args: readonly string[]) => runHere(...args, '--dir', join(folder, 'store'));
const volumeOf = (disk: number) => join(folder, 'store', 'volumes', `v${disk}`);
const imageOf = (disk: number) => join(folder, `image-${disk}`);

async function makeDisks(disks: readonly number[]): Promise<void> {
  for (const disk of disks) {
    await mkdir(volumeOf(disk), { recursive: true });
    execFileSync('mkfs.ext4', ['-q', imageOf(disk), '128M']);
  }
}

/** Mounts the disks in a namespace that ends with the server, and runs the shell commands there before it starts. */
function start(disks: readonly number[], ...commands: readonly string[]) {
  const mounts = disks.map((disk) => `mount -o loop '${imageOf(disk)}' '${volumeOf(disk)}'`);
  const script = [...mounts, ...commands, 'exec "$@"'].join(' && ');
  const under = ['unshare', '--mount', '--propagation', 'private', 'sh', '-c', script, 'sh'];
  return whenReady(launchDev(join(folder, 'store'), ['--volumes', `${disks.length}`], { under }));
}

test('old segments that were deleted or emptied are repaired at the start, so two more disks may fail', async () => {
  const disks = [1, 2, 3, 4, 5, 6];
  const bodies = Array.from({ length: 12 }, (_, at) => Buffer.from(seededRandom(at).bytes(2 ** 20)));
  const oldest = (disk: number) => `'${volumeOf(disk)}/segments/00000001.seg'`;
  await makeDisks(disks);
  {
    await using dev = await start(disks);
    using client = new S3Client(dev.ready);
    expect(await run('bucket', 'create', 'models', '--erasure', '4+2')).toMatchObject({ code: 0 });
    for (const [at, body] of bodies.entries()) await client.put('models', `${at}`, body);
    await dev.end();
  }
  {
    await using dev = await start(disks, `rm ${oldest(1)}`, `truncate -s 0 ${oldest(2)}`);
    await expect.poll(async () => (await dev.status()).underReplicatedBlocks, { timeout: 60_000 }).toBe(0);
    await dev.end();
  }
  await using dev = await start(disks, ...[3, 4].map((disk) => `rm '${volumeOf(disk)}'/segments/*`));
  using client = new S3Client(dev.ready);
  for (const [at, body] of bodies.entries())
    expect((await client.get('models', `${at}`))?.body.equals(body)).toBe(true);
});

test('a copy that was verified recently is not sent once a scrub has found it damaged', async () => {
  const body = Buffer.from(seededRandom(1).bytes(1_500_000));
  await makeDisks([1]);
  await using dev = await start([1]);
  using client = new S3Client(dev.ready);
  const download = () =>
    client.get('models', 'key').then(
      (answer) => (answer?.body.equals(body) ? 'right' : 'wrong'),
      () => 'refused',
    );
  // The only copy cannot be repaired, like one on a full disk.
  expect(await run('bucket', 'create', 'models', '--copies', '1')).toMatchObject({ code: 0 });
  await client.put('models', 'key', body);
  expect([await download(), await download()]).toEqual(['right', 'right']);
  const segment = `/proc/${dev.ready.pid}/root${volumeOf(1)}/segments/00000001.seg`;
  await using image = await open(imageOf(1), 'r+');
  const at = (await image.readFile()).indexOf(body.subarray(700_000, 700_016));
  await image.write(Buffer.of(body.readUInt8(700_000) ^ 1), 0, 1, at);
  // Another program loads the pages, so the server cannot notice that they were evicted. A socket may still hold some.
  const reload = async () => {
    execFileSync('dd', [`if=${segment}`, 'iflag=nocache', 'count=0', 'status=none']);
    await client.get('models', 'missing');
    return (await readFile(segment)).includes(body.subarray(700_000, 700_016));
  };
  await expect.poll(reload, { timeout: 60_000 }).toBe(false);
  expect((await run('scrub')).out).toContain('1 block has no intact copy');
  expect(await download()).toBe('refused');
  await client.put('models', 'again', body);
  expect(await download()).toBe('right');
});
