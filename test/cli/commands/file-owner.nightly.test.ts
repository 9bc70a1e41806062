/** Root must not leave files in the store of a service that the service cannot open. */
import { lchown, lstat, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { run } from '../../api/s3/stock-clients/python-tool.ts';
import { CopysetProgram, copyset, launchDev, startDev, whenReady } from '../../support/dev-process.ts';

const service = 54_321;
const asService = ['setpriv', `--reuid=${service}`, `--regid=${service}`, '--clear-groups'];

async function whyNot(): Promise<string | undefined> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'it needs root on Linux';
  const program = [process.execPath, fileURLToPath(new URL('../../../bin/copyset.mjs', import.meta.url)), '--version'];
  const { code } = await run('env', [...asService, ...program], process.env);
  return code === 0 ? undefined : 'another user cannot run this copy of the program';
}

const reason = await whyNot();

describe.skipIf(reason !== undefined)(`the store of another user${reason ? `, skipped: ${reason}` : ''}`, () => {
  let folder: string;

  async function allPaths(): Promise<string[]> {
    return [folder, ...(await readdir(folder, { recursive: true })).map((name) => join(folder, name))];
  }

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-owner-'));
    await (await startDev(folder)).end();
    for (const path of await allPaths()) await lchown(path, service, service);
  });

  afterEach(() => rm(folder, { recursive: true }));

  test('still belongs to that user after root has worked on it', async () => {
    for (const command of ['catalog rebuild', 'catalog verify', 'catalog accept-loss'])
      expect(await copyset(...command.split(' '), '--dir', folder), command).toMatchObject({ code: 0 });
    const server = launchDev(folder, []);
    await expect(whenReady(server).then((dev) => dev.end())).rejects.toThrow(`sudo -u '#${service}'`);
    for (const path of await allPaths()) expect((await lstat(path)).uid, path).toBe(service);
    await using dev = await whenReady(launchDev(folder, [], { under: asService }));
    expect((await dev.status()).problems).toEqual([]);
  });

  test('names the owner as the problem if root has left a file in it', async () => {
    for (const path of await allPaths()) if (path.startsWith(join(folder, 'catalog/'))) await lchown(path, 0, 0);
    const program = new CopysetProgram(['dev', '--dir', folder, '--listen', '127.0.0.1:0'], { under: asService });
    await expect(program.printed('running')).rejects.toThrow(/belongs to user 0.*chown -R 54321/);
  });
});
