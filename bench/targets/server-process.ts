/** Starts other servers on a free loopback port, waits until they are ready, and stops them. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as wait } from 'node:timers/promises';

const readyWithinMs = 20_000;
const pollMs = 50;

export const loopback = '127.0.0.1';

type Start = {
  readonly host?: string;
  readonly port: number;
  /** Added to the variables of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Hides the log of a server that is expected to report many errors. */
  readonly isQuiet?: boolean;
};

export type ServerProcess = ChildProcess & { readonly pid: number };

/** Resolves when the server accepts connections. */
export async function startServer(
  command: string,
  args: readonly string[],
  { host = loopback, port, env = {}, isQuiet = false }: Start,
): Promise<ServerProcess> {
  const child = spawn(command, args, {
    stdio: ['ignore', 'ignore', isQuiet ? 'ignore' : 'inherit'],
    env: { ...process.env, ...env },
  });
  for (const startedMs = performance.now(); performance.now() < startedMs + readyWithinMs; await wait(pollMs)) {
    if (child.exitCode !== null) throw new Error(`${command} ended with exit code ${child.exitCode}`);
    if (await takesConnections(host, port)) return child as ServerProcess;
  }
  await endServer(child);
  throw new Error(`${command} accepted no connection within ${readyWithinMs} ms`);
}

export async function endServer(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = once(child, 'exit');
  child.kill('SIGTERM');
  await gone;
}

async function takesConnections(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port });
  return once(socket, 'connect')
    .then(
      () => true,
      () => false, // not ready yet
    )
    .finally(() => socket.destroy());
}
