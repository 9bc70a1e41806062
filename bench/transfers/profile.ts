/** Profiles Copyset with `perf`, which sees JavaScript, native code and the kernel in all threads. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { run } from '../../test/store/cluster/machines/machine.ts';
import type { Cell } from './rows.ts';
import type { Store } from './stores.ts';

/** Makes Node tell `perf` the names of JavaScript functions. */
export const profilingEnvironment = ['NODE_OPTIONS=--perf-basic-prof --interpreted-frames-native-stack'];

/** Runs the cell once more. Writes its call stacks to PATH.perf, and the costliest functions by thread to PATH.txt. */
export async function profile({ mainThreads }: Store, cell: Cell, path: string): Promise<void> {
  await cell.before?.();
  const recording = ['record', '-qgNB', '--no-bpf-event', '-e', 'cpu-clock', '-F', '999', '-o', `${path}.perf`];
  // perf starts the shell when it is ready, and records until the shell's input ends.
  const args = [...recording, '-p', mainThreads.join(), '--', 'sh', '-c', 'echo; cat'];
  const perf = spawn('perf', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(perf, 'exit');
  await Promise.race([once(perf.stdout, 'data'), ended]);
  await cell.run().finally(() => perf.stdin.end());
  await ended;
  const layout = ['--stdio', '-q', '--no-children', '-g', 'none', '--hierarchy', '--sort', 'comm,dso,symbol'];
  const report = await run(['perf', 'report', '-i', `${path}.perf`, ...layout, '--percent-limit', '0.1']);
  const named = report.split('\n').filter((line) => /[a-z]/i.test(line));
  await writeFile(
    `${path}.txt`,
    named.map((line) => `${line.trimEnd()}\n`),
  );
}
