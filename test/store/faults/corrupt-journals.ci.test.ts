/**
 * All journals become corrupt while the server runs. A scrub repairs them, so that the next start needs neither the
 * database nor more than the usual majority of journals.
 */
import { mkdtemp, open, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { KnownObjects } from './known-objects.ts';

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-rot-'));
});

afterEach(() => rm(folder, { recursive: true, force: true }));

test('a scrub repairs corrupt journals, and the next start needs only a majority of them', async () => {
  let objects = await KnownObjects.begin(await startDev(folder));
  try {
    await objects.put(100, 1_000);
    const { journals } = (await objects.dev.status()).catalog;
    for (const { path } of journals) await corruptRecord(path);
    expect((await runHere('catalog', 'verify', '--dir', folder)).code).not.toBe(0);

    const { out } = await runHere('scrub', '--json', '--dir', folder);
    for (const { path } of journals) expect(out).toContain(`${path}/log-`);
    await objects.put(20, 1_000);
    while ((await runHere('catalog', 'verify', '--dir', folder)).code !== 0) await systemClock.sleep(200);
    await objects.waitForStatus(({ problems }) => problems.length === 0);
    await expect.poll(() => objects.dev.err).toContain('Journal is damaged');

    await objects.dev.end('SIGKILL');
    await rename(journals[0]?.path ?? '', `${journals[0]?.path}-away`);
    await rm(join(folder, 'catalog'), { recursive: true });
    objects = objects.on(await startDev(folder));
    await objects.verify();
    await objects.put(20, 1_000);
  } finally {
    await objects[Symbol.asyncDispose]();
  }
});

/** Corrupts a record in the middle of the current log. */
async function corruptRecord(journal: string): Promise<void> {
  const name =
    (await readdir(journal))
      .filter((one) => /^log-\d+$/.test(one))
      .toSorted()
      .at(-1) ?? '';
  const file = await open(join(journal, name), 'r+');
  const { size } = await file.stat();
  await file.write(Buffer.alloc(64, 0xaa), 0, 64, Math.floor(size / 2));
  await file.close();
}
