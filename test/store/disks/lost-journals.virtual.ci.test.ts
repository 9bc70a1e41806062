/** Two or all three disks with journals are lost at the same time. Runs every command that the guide has for that. */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { readSection } from '../../../tools/docs/markdown.ts';
import { expectDiagnosis, followDiagnosis } from '../../support/advice.ts';
import { type DevProcess, launchDev, startDev, whenReady } from '../../support/dev-process.ts';
import { runHere, runWithText } from '../../support/run-command.ts';
import { StoredObjects } from './stored-objects.ts';
import { withFolder } from './with-folder.ts';

vi.setConfig({ testTimeout: 300_000 });

const section = readSection('docs/operating/recover-the-catalog.md', 'Too many journals are lost');
const lostAfter = ['--lost-after', '1s'];

async function move(folder: string, names: readonly string[], from: string, to: string): Promise<void> {
  for (const name of names) await rename(join(folder, 'volumes', name + from), join(folder, 'volumes', name + to));
}

/** Resolves when the server has three journals again. */
async function journalsRestored(dev: DevProcess): Promise<void> {
  const states = async () => (await dev.status()).catalog.journals.map(({ state }) => state);
  await expect.poll(states, { timeout: 60_000, interval: 250 }).toEqual(['ok', 'ok', 'ok']);
}

test('the store continues with the remaining journal, and ignores those that return', () =>
  withFolder(async (folder) => {
    const first = await startDev(folder, '--volumes', '5');
    const objects = new StoredObjects();
    await objects.write(first, 40);
    await first.end('SIGKILL');
    await expectDiagnosis('stopped', folder);
    await rm(join(folder, 'catalog', 'catalog.sqlite-wal'));
    await writeFile(join(folder, 'catalog', 'catalog.sqlite'), 'damaged'.repeat(1_000));
    await followDiagnosis('database_damaged', folder);
    await expectDiagnosis('stopped', folder);
    const healthy = await runHere('catalog', 'accept-loss', '--yes', '--dir', folder);
    expect(healthy).toMatchObject({ code: 0, out: '{"accepted":false,"loss":null}\n' });

    await move(folder, ['v2', 'v3'], '', '-away');
    const waiting = launchDev(folder, lostAfter);
    await expect.poll(() => waiting.err, { timeout: 60_000 }).toContain(`copyset catalog recover --dir ${folder}`);
    const commands = [...section.matchAll(/^ {4}copyset (.*)$/gm)].map(([, line = '']) => line);
    expect(commands).toEqual(['catalog accept-loss', 'catalog accept-loss --yes', 'status']);
    const [look = '', accept = '', status = ''] = commands;
    const run = (command: string) => runHere(...command.split(' '), '--dir', folder, '--json');
    expect(await expectDiagnosis('journals_lost', folder)).toMatchObject([
      { text: expect.stringContaining(join(folder, 'volumes', 'v2')) },
      { loses: expect.any(String), command: `copyset ${look} --dir ${folder}` },
    ]);
    const seen = await run(look);
    expect(seen.code).toBe(3);
    const { accepted, loss } = JSON.parse(seen.out);
    expect(accepted).toBe(false);
    expect(loss.lost.map(({ path }: { path: string }) => path)).toEqual(
      ['v2', 'v3'].map((name) => join(folder, 'volumes', name)),
    );
    expect(Date.now() - Date.parse(loss.kept.newestObject)).toBeLessThan(300_000);
    expect(waiting.out).toBe('');
    expect(await run(accept)).toMatchObject({ code: 0 });
    const second = await whenReady(waiting);
    expect((await run(status)).out).toContain('"state":"serving"');
    await objects.verify(second);
    await journalsRestored(second);
    await expectDiagnosis('healthy', folder);
    await objects.write(second, 20);
    await second.end();

    await move(folder, ['v2', 'v3'], '-away', '');
    await using third = await startDev(folder, ...lostAfter);
    await objects.verify(third);
  }));

test('the store continues with its database if all journals are lost', () =>
  withFolder(async (folder) => {
    const first = await startDev(folder, '--volumes', '5');
    const objects = new StoredObjects();
    await objects.write(first, 20);
    await first.end();
    await move(folder, ['v1', 'v2', 'v3'], '', '-away');
    await rename(join(folder, 'catalog'), join(folder, 'catalog-away'));
    await expectDiagnosis('lost', folder);
    await rename(join(folder, 'catalog-away'), join(folder, 'catalog'));
    const outdated = await runWithText(['catalog', 'accept-loss', '--dir', folder], {}, true, async () => {
      await move(folder, ['v1'], '-away', '');
      return 'yes';
    });
    expect(outdated).toMatchObject({ code: 2, err: expect.stringContaining('have changed meanwhile') });
    await move(folder, ['v1'], '', '-away');
    const accepted = await runHere('catalog', 'accept-loss', '--yes', '--dir', folder);
    expect(accepted).toMatchObject({ code: 0, out: expect.stringContaining('"source":"database"') });
    const second = await startDev(folder, '--lost-after', '600s');
    expect((await second.status()).catalog.journals.length).toBeGreaterThan(0);
    await second.end();
    await move(folder, ['v1', 'v2', 'v3'], '-away', '');
    await using third = await startDev(folder);
    await objects.verify(third);
  }));
