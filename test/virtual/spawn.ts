/** Starts Node.js for a simulation. It does not inherit the user's environment, such as the locale. */
import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { v8Flags } from '../../bin/runtime.mjs';

const flags = ['--disable-warning=ExperimentalWarning', ...v8Flags];

/** `args` begin with the script, which belongs to `project`. */
export function spawnSimulation(args: readonly string[], project: string): ChildProcess {
  const { NODE_OPTIONS, TEST_TRACE } = process.env;
  // The cache knows files by their paths, so that of a temporary copy of the project should go away with the copy.
  const env = { NODE_OPTIONS, TEST_TRACE, LC_ALL: 'C', NODE_COMPILE_CACHE: join(project, 'tmp/compile-cache') };
  return spawn(process.execPath, [...flags, ...args], { stdio: ['ignore', 'inherit', 'inherit'], env });
}
