/** Runs a program to its end, and measures it together with the server that does its work. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { setTimeout as wait } from 'node:timers/promises';
import { resetPeak, type Usage, usageOf } from '../process-usage.ts';

export type Cost = Usage & { readonly seconds: number };

const pollMs = 100;
const ticksPerSecond = 100;

/** With `serverPid`, the CPU time is that of both processes, and the peak memory is that of the server. */
export async function runProgram([command = '', ...args]: readonly string[], serverPid?: number): Promise<Cost> {
  if (serverPid !== undefined) await resetPeak(serverPid);
  const usedSeconds = async () =>
    (await cpuSecondsOfChildren()) + (serverPid === undefined ? 0 : (await usageOf(serverPid)).cpuSeconds);
  const [usedBefore, startedMs] = [await usedSeconds(), performance.now()];
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const printed = Promise.all([text(child.stdout), text(child.stderr)]);
  const ended = once(child, 'close').then(() => performance.now());
  let peakRssMiB = 0;
  while ((await Promise.race([ended, wait(pollMs)])) === undefined) {
    const usage = await usageOf(child.pid as number).catch(() => undefined); // the program may just have ended
    peakRssMiB = Math.max(peakRssMiB, usage?.peakRssMiB || 0);
  }
  if (child.exitCode !== 0)
    throw new Error(`${[command, ...args].join(' ')} failed: ${(await printed).join('').slice(-2000)}`);
  return {
    seconds: ((await ended) - startedMs) / 1000,
    cpuSeconds: (await usedSeconds()) - usedBefore,
    peakRssMiB: serverPid === undefined ? peakRssMiB : (await usageOf(serverPid)).peakRssMiB,
  };
}

/** The CPU time of all children that have ended. Source: `cutime` and `cstime` in proc_pid_stat(5). */
async function cpuSecondsOfChildren(): Promise<number> {
  const stat = await readFile('/proc/self/stat', 'utf8');
  const [user, system] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(13);
  return (Number(user) + Number(system)) / ticksPerSecond;
}
