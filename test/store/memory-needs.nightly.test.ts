import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../src/base/units.ts';
import { availableMemory } from '../../src/server/memory-shares.ts';
import { remedyByHand } from '../support/advice.ts';
import { copyset, startDev } from '../support/dev-process.ts';
import { issueCodesIn } from '../support/exported-issues.ts';
import { addSparseBlocks } from '../support/sparse-volume.ts';

test('status warns while the indexes still fit into memory, and doctor counts them without a server', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-memory-'));
  // This leaves 100 MiB beside the program and repair, and a million blocks take 76 MiB.
  const flags = [
    '--volumes',
    '1',
    '--replicas',
    '1',
    '--memory-bytes',
    `${Math.floor((availableMemory() / MiB - 612) / 1.5)}MiB`,
  ];
  await using small = await startDev(folder.path, ...flags);
  expect((await small.status()).issues.map(({ code }) => code)).not.toContain('node.memory_low');
  await small.end();
  await addSparseBlocks(join(folder.path, 'volumes/v1'), { blocks: 1_000_000, classId: 1 });
  expect((await copyset('doctor', '--json', '--dir', folder.path)).out).toContain('0.1 GiB for the indexes');

  await using large = await startDev(folder.path, ...flags);
  const warning = (await large.status()).issues.find(({ code }) => code === 'node.memory_low');
  expect(warning?.message).toMatch(/0\.1 GiB for the indexes.*lower memory-bytes/);
  expect(issueCodesIn(await (await fetch(`${large.ready.metrics}/metrics`)).text())).toContain('node.memory_low');

  await using stack = new AsyncDisposableStack();
  await remedyByHand(
    'node.memory_low',
    () => large.status(),
    async () => {
      await large.end();
      const advised = /lower memory-bytes to (\d+\w+)/.exec(warning?.message ?? '')?.[1] ?? '';
      stack.use(await startDev(folder.path, ...flags.with(-1, advised)));
    },
  );
});
