/**
 * Finds and signals all processes of a session. Signalling the leader's process group is not enough, because programs
 * such as `timeout` move to a group of their own. Only Linux lists a session; elsewhere, that group stands for it.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';

const listsSessions = existsSync('/proc/self/stat');

/** This shell script reads a session's id, and kills the session if its input ends before a second line. */
export const watchdogScript = `
  read session && ! read line || exit
  kill -s KILL -- "-$session"
  for file in /proc/[0-9]*/stat; do
    read -r line < "$file" && set -- \${line##*) } && [ "$4" = "$session" ] && kill -s KILL -- "-$3"
  done`;

export function signalSession(session: number, signal: NodeJS.Signals): void {
  for (const group of new Set([session, ...groupsOf(session)])) signalGroup(group, signal);
}

export function hasProcesses(session: number): boolean {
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
