/**
 * Runs a command so that it cannot outlive its lock. The command gets a session of its own, because the processes
 * that it starts belong to it: they keep the lock while they run, and are stopped when it is lost.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import type { Writable } from 'node:stream';
import { systemClock } from '../../base/clock.ts';
import type { Lock } from '../../clients/s3/locks.ts';
import type { CommandContext } from '../../clients/terminal/command.ts';
import { withLock } from '../common/lock-variables.ts';
import { toCommandError } from '../common/report-error.ts';

const forwardedSignals = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGWINCH'] as const;

/** The part of the TTL between SIGTERM and SIGKILL. A lock counts as lost when a quarter of its TTL is left. */
const graceShare = 0.15;

/** How often to look for processes that the command has left behind. */
const pollMs = 200;

/** Resolves with the command's exit code, or 128 plus the number of the signal that has ended it. */
export async function runLocked(
  lock: Lock & { readonly bucket: string },
  [program = '', ...args]: readonly string[],
  { terminal, output }: CommandContext,
) {
  const env = withLock(terminal.environment, lock.bucket, lock);
  using cleanup = new DisposableStack();
  const watchdog = cleanup.adopt(startWatchdog(), (input) => input.end());
  const child = spawn(program, args, { env, stdio: 'inherit', detached: true });
  if (child.pid !== undefined) watchdog.write(`${child.pid}\n`);
  const ended = once(child, 'exit') as Promise<[number | null, NodeJS.Signals]>;
  const { pid } = child;
  if (pid === undefined) throw toCommandError(await ended.catch((error: unknown) => error), `cannot run ${program}`);
  const send = (signal: NodeJS.Signals) => signalSession(pid, signal);
  const listen = (signal: NodeJS.Signals, listener: () => void) => {
    process.on(signal, listener);
    cleanup.defer(() => process.off(signal, listener));
  };
  for (const signal of forwardedSignals) listen(signal, () => send(signal));
  // Ctrl-Z would stop the renewals, but not the command.
  listen('SIGTSTP', () => undefined);
  const stop = () => {
    send('SIGTERM');
    cleanup.defer(systemClock.timer(1000 * lock.ttl * graceShare, () => send('SIGKILL')));
    cleanup.defer(() => send('SIGKILL'));
  };
  lock.signal.addEventListener('abort', stop);
  cleanup.defer(() => lock.signal.removeEventListener('abort', stop));
  const [code, signal] = await ended;
  if (hasProcesses(pid)) {
    if (!lock.signal.aborted) output.note(`waiting: ${program} has ended, but processes that it started still run`);
    while (hasProcesses(pid)) await systemClock.sleep(pollMs);
  }
  watchdog.write('\n');
  return code ?? 128 + constants.signals[signal];
}

/** Starts the process that ends the command if this process is killed, and returns its input. */
function startWatchdog(): Writable {
  const watchdog = spawn('/bin/sh', ['-c', watchdogScript], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  // The command also runs in a container without a shell.
  for (const emitter of [watchdog, watchdog.stdin]) emitter.on('error', () => undefined);
  return watchdog.stdin;
}

const listsSessions = existsSync('/proc/self/stat');

/** This shell script reads a session's id, and kills the session if its input ends before a second line. */
const watchdogScript = `
  read session && ! read line || exit
  kill -s KILL -- "-$session"
  for file in /proc/[0-9]*/stat; do
    read -r line < "$file" && set -- \${line##*) } && [ "$4" = "$session" ] && kill -s KILL -- "-$3"
  done`;

/**
 * Signals all processes of a session. Signalling the leader's process group is not enough, because programs such as
 * `timeout` move to a group of their own. Only Linux lists a session; elsewhere, that group stands for it.
 */
function signalSession(session: number, signal: NodeJS.Signals): void {
  for (const group of new Set([session, ...groupsOf(session)])) signalGroup(group, signal);
}

function hasProcesses(session: number): boolean {
  // A listing can miss a process that is started by one that ends meanwhile, so an empty one is confirmed.
  return listsSessions ? groupsOf(session).length > 0 || groupsOf(session).length > 0 : signalGroup(session, 0);
}

/** Zombies do not count, because in a container without an init process they stay forever. */
function groupsOf(session: number): number[] {
  const pids = listsSessions ? readdirSync('/proc').filter((name) => /^\d+$/.test(name)) : [];
  return pids.flatMap((pid) => {
    const [state, , group, itsSession] = statusOf(pid);
    return Number(itsSession) === session && state !== 'Z' ? Number(group) : [];
  });
}

/** Returns the fields that follow the program's name. Source: proc_pid_stat(5). */
function statusOf(pid: string): string[] {
  try {
    const line = readFileSync(`/proc/${pid}/stat`, 'latin1');
    return line.slice(line.lastIndexOf(') ') + 2).split(' ');
  } catch {
    return []; // The process has ended.
  }
}

function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal);
  } catch {
    return false; // All processes of the group have ended.
  }
}
