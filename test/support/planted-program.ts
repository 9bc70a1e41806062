/** A copy of the program with a deliberate fault. It shows that a durability test fails when durability is missing. */
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Replaces `original`, which must occur exactly once in `file`, by `planted`. */
export type Plant = { readonly file: string; readonly original: string; readonly planted: string };

export const withoutFileSync: Plant = {
  file: 'src/store/disk/os/os-disk.ts',
  original: 'fdatasync(fd, done)',
  planted: 'setImmediate(done, null)',
};

export const withoutDirectorySync: Plant = {
  file: 'src/store/disk/os/os-disk.ts',
  original: 'await handle.sync();',
  planted: 'await Promise.resolve();',
};

const projectRoot = fileURLToPath(new URL('../..', import.meta.url));

/** Makes the copy in an empty directory and returns its root for `launchDev`. */
export async function plantProgram(directory: string, plant: Plant): Promise<string> {
  await copyProgram(directory, ['bin', 'src', 'planner', 'package.json']);
  await plantIn(directory, plant);
  return `${directory}/`;
}

/** `names`: files and directories of the project. */
export async function copyProgram(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) await cp(join(projectRoot, name), join(directory, name), { recursive: true });
  await mkdir(join(projectRoot, '.tools'), { recursive: true });
  for (const name of ['node_modules', '.tools']) await symlink(join(projectRoot, name), join(directory, name));
}

export async function plantIn(directory: string, plant: Plant): Promise<void> {
  const path = join(directory, plant.file);
  await writeFile(path, plantedText(await readFile(path, 'utf8'), plant));
}

/** Throws if the text does not contain the original exactly once: then the fault is outdated and proves nothing. */
export function plantedText(text: string, { file, original, planted }: Plant): string {
  const [before, after, ...others] = text.split(original);
  if (after === undefined || others.length > 0) throw new Error(`${file} holds not exactly one "${original}"`);
  return `${before}${planted}${after}`;
}
