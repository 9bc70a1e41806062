/** The two programs of the upgrade test. Both run with the current dependencies. */
import { execFileSync } from 'node:child_process';
import { cp, mkdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { supportedFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { whyNoCommit } from '../../../tools/history.ts';
import { root } from '../../../tools/process.ts';
import { newestBaseline } from './baseline/examples.ts';
import { edit } from './markers.ts';

/** By default, the previous release is the program that wrote the newest baseline. */
const commit = process.env.COPYSET_PREVIOUS ?? newestBaseline;

export const nextVersion = '99.0.0';
export const nextFormatLevel = supportedFormatLevel + 1;

/** Returns the reason why the tests of upgrades cannot run, if there is one. */
export function whyNoUpgrade(): string | undefined {
  return whyNoCommit(commit) ?? whyNoEtcd();
}

/** Returns the directory of the previous release. */
export async function unpackPrevious(folder: string): Promise<string> {
  const previous = await makeProgramDirectory(folder, 'previous');
  const input = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['-x', '-C', previous], { input });
  return previous;
}

/** Returns the directory of a copy of this program that supports one more format level, so that one can be enabled. */
export async function buildNext(folder: string): Promise<string> {
  const next = await makeProgramDirectory(folder, 'next');
  for (const name of ['bin', 'src', 'planner', 'package.json'])
    await cp(join(root, name), join(next, name), { recursive: true });
  await symlink(join(root, 'console'), join(next, 'console'));
  const setConstant = (file: string, name: string, value: string | number) =>
    edit(join(next, file), (text) => text.replace(new RegExp(`(?<=const ${name} = ).*;`), `${JSON.stringify(value)};`));
  setConstant('src/contracts/storage/format-level.ts', 'supportedFormatLevel', nextFormatLevel);
  setConstant('src/base/version.ts', 'version', nextVersion);
  return next;
}

async function makeProgramDirectory(folder: string, name: string): Promise<string> {
  const directory = join(folder, `${name}/`);
  await mkdir(directory);
  await symlink(join(root, 'node_modules'), join(directory, 'node_modules'));
  return directory;
}
