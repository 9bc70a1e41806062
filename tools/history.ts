/** The tests of upgrades take earlier releases from the history, which a shallow clone lacks. */
import { spawnSync } from 'node:child_process';
import { root } from './process.ts';

/** Returns the reason why a commit cannot be read, if there is one. */
export function whyNoCommit(commit: string): string | undefined {
  const isInClone = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status === 0;
  return isInClone ? undefined : `this clone lacks the commit ${commit}; run \`git fetch --unshallow\``;
}
