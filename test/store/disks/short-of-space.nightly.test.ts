import { randomBytes } from 'node:crypto';
import { rm, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { resize, startOnDisks, whyNoPrivateDisks } from '../../support/private-disks.ts';

const waiting = { timeout: 120_000, interval: 250 };
const volumesOn = (disks: number) => Array.from({ length: disks }, (_, at) => `d${at}/v`);

test.skipIf(whyNoPrivateDisks)('a repair whose target is full says so, and lets other volumes be filled', async () => {
  await using stack = new AsyncDisposableStack();
  const machine = { sizes: [64, 64, 64, 64, 64], volumes: volumesOn(4) };
  const { folder, directory, program, client, status } = await startOnDisks(stack, machine);
  const filler = `/proc/${program.pid}/root${folder}/d3/filler`;
  await expect(writeFile(filler, Buffer.alloc(64 * MiB))).rejects.toThrow('ENOSPC');
  for (let at = 0; at < 16; at++) await client.put('models', `${at}`, randomBytes(MiB));
  const after = async () => {
    await expect.poll(async () => (await status()).volumes.at(-1)?.blocks, waiting).toBeGreaterThan(0);
    await rm(filler);
  };
  const { message } = await followAdvice('volume.no_room', directory, { fill: { PATH: `${folder}/d4/v` }, after });
  expect(message).toContain('Repair waits for space');
  await expect.poll(status, waiting).toMatchObject({ issues: [], underReplicatedBlocks: 0 });
});

test.skipIf(whyNoPrivateDisks)(
  'a conversion that does not fit is refused, and leaves space if it is forced',
  async () => {
    await using stack = new AsyncDisposableStack();
    const machine = { sizes: Array<number>(6).fill(64), volumes: volumesOn(6) };
    const { directory, disks, program, client, run, status } = await startOnDisks(stack, machine);
    const admin = connectAdmin(directory);
    await admin.createBucket({ bucket: 'coded', erasure: '4+2' });
    for (let at = 0; at < 130; at++) await client.put('coded', `${at}`, randomBytes(MiB));
    expect(JSON.stringify(await run('bucket placement coded --copies 3'))).toContain('would not fit');

    const forced = run('bucket placement coded --copies 3 --force');
    await untilReported('volume.no_room', directory);
    await expect
      .poll(async () => (await status()).jobs.map(({ waitsFor }) => waitsFor).join(), waiting)
      .toContain('space on volume');
    for (let at = 0; at < 6; at++) await client.put('models', `${at}`, randomBytes(MiB));
    for (const disk of disks) resize(program.pid, { ...disk, mebibytes: 256 });
    expect(await forced).toMatchObject({ code: 0 });
  },
);
