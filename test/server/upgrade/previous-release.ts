/** The code of the previous release, from the history of this repository. COPYSET_PREVIOUS names another commit. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { root } from '../../../tools/process.ts';

const commit = process.env.COPYSET_PREVIOUS ?? '28558e9f';

/** Returns the reason why the tests of upgrades cannot run, if there is one. */
export function whyNoUpgrade(): string | undefined {
  const isInClone = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status === 0;
  return isInClone ? whyNoEtcd() : `this clone lacks the commit ${commit}`;
}

/** Returns the directory of the program. It runs with the dependencies of the current version. */
export async function unpackPrevious(folder: string): Promise<string> {
  const previous = join(folder, 'previous/');
  await mkdir(previous);
  const input = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['-x', '-C', previous], { input });
  await symlink(join(root, 'node_modules'), join(previous, 'node_modules'));
  return previous;
}
