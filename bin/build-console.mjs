/** Builds the web console if its sources have changed. The store can do without it, so a failure is only reported. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { findNode, print, root } from './runtime.mjs';

const timeoutMs = 180_000;

export function buildConsole() {
  if (!existsSync(`${root}console/dist`)) print('building the web console ...');
  const args = ['--disable-warning=ExperimentalWarning', `${root}console/build.ts`];
  const { status, signal } = spawnSync(findNode(), args, { stdio: ['ignore', 2, 2], timeout: timeoutMs });
  // The user has interrupted the build, and does not want the store either.
  if (signal === 'SIGINT') process.kill(process.pid, signal);
  if (status !== 0) print('The web console could not be built. To try again, run `node console/build.ts`.');
}
