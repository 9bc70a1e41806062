/** Installs clients from package registries into `.tools/`, where they stay between runs. */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Missing } from './presence.ts';

const root = fileURLToPath(new URL('../../../../../.tools/', import.meta.url));
const pollMs = 200;

/**
 * Returns the folder `.tools/NAME`. It is installed if it is missing or was made from another `recipe`. If several
 * processes need it, one of them installs it and the others wait. In CI, a failed installation rejects, because
 * the run would otherwise pass without its tests.
 */
export async function installOnce(
  name: string,
  recipe: string,
  install: (folder: string) => Promise<void>,
): Promise<{ readonly folder: string } | Missing> {
  const folder = `${root}${name}`;
  const [stamp, lock] = [`${folder}/complete`, `${folder}.lock`];
  const isComplete = async () => (await readFile(stamp, 'utf8').catch(() => undefined)) === recipe;
  await mkdir(root, { recursive: true });
  for (; !(await isComplete()); await wait(pollMs)) {
    if (!(await acquire(lock))) continue;
    try {
      if (await isComplete()) break;
      await rm(folder, { recursive: true, force: true });
      await mkdir(folder);
      await install(folder);
      await writeFile(stamp, recipe);
    } catch (error) {
      if (process.env.CI !== undefined) throw error;
      return { missing: `${name} could not be installed: ${error instanceof Error ? error.message : String(error)}` };
    } finally {
      await rm(lock, { force: true });
    }
  }
  return { folder };
}

/** Returns false while another running process holds the lock. */
async function acquire(lock: string): Promise<boolean> {
  try {
    await writeFile(lock, String(process.pid), { flag: 'wx' });
    return true;
  } catch {
    const holder = await readFile(lock, 'utf8').catch(() => '');
    if (holder !== '' && !isRunning(Number(holder))) await rm(lock, { force: true });
    return false;
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
