/** Keeps a database that Copyset has started from outliving it. */
import { type ChildProcess, spawn } from 'node:child_process';

/** The watchdog's input ends when this process dies, even by SIGKILL, and it then sends the signal to the child. */
export function stopWithThisProcess(child: ChildProcess, signal: 'INT' | 'KILL'): void {
  if (child.pid === undefined) return;
  const script = `read line; kill -${signal} ${child.pid}`;
  const watchdog = spawn('/bin/sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
  watchdog.on('error', () => undefined);
  child.once('exit', () => watchdog.kill('SIGKILL'));
}
