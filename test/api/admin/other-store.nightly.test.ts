import { mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startDev } from '../../support/dev-process.ts';
import { runWithText } from '../../support/run-command.ts';

test('every command that status prints for an offline disk names the store', async () => {
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-'));
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  const directory = join(folder, 'store');
  const server = stack.use(await startDev(directory, '--volumes', '2', '--replicas', '1', '--lost-after', '0ms'));
  const { path = '' } = (await server.status()).volumes[0] ?? {};
  await rename(path, `${path}.away`);
  const offered = async () => (await server.status()).issues?.flatMap(({ commands }) => commands);
  await expect.poll(offered, { timeout: 20_000 }).toContainEqual({ line: 'copyset volume retire v1' });

  const shell = { COPYSET_DIR: join(folder, 'other') };
  const { out } = await runWithText(['status', '--details', '--dir', directory], shell, true);
  const commands = out.match(/`copyset [^`]*`/g) ?? [];
  expect(commands).toContain(`\`copyset volume retire v1 --dir ${directory}\``);
  expect(commands.filter((command) => !command.includes('--dir'))).toEqual([]);
});
