/** Starts cache servers on the loopback address, without permanent files. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { kill, sendSignal } from './child.ts';

export type RunningCacheServer = {
  readonly port: number;
  /** SIGSTOP makes it hang, SIGCONT continues it. */
  signal(signal: NodeJS.Signals): void;
  kill(): Promise<void>;
  /** Starts it again on the same port, without its data. */
  restart(): Promise<void>;
  stop(): Promise<void>;
};

const readyWithinMs = 20_000;
const pollMs = 20;

export async function startCacheServer(
  program: string,
  port: number,
  argumentsFor: (folder: string) => readonly string[],
): Promise<RunningCacheServer> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-cache-server-'));
  const launch = () => launchAt(port, program, argumentsFor(folder));
  let child = await launch();
  return {
    port,
    signal: (signal) => sendSignal(child, signal),
    kill: () => kill(child),
    restart: async () => {
      await kill(child);
      child = await launch();
    },
    stop: async () => {
      await kill(child);
      await rm(folder, { recursive: true });
    },
  };
}

async function launchAt(port: number, program: string, args: readonly string[]): Promise<ChildProcess> {
  const child = spawn(program, args, { stdio: 'ignore' });
  for (const start = performance.now(); performance.now() < start + readyWithinMs;) {
    const end = child.exitCode ?? child.signalCode;
    if (end !== null) throw new Error(`${program} ended with ${end}`);
    if (await accepts(port)) return child;
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
  await kill(child);
  throw new Error(`${program} did not accept connections within ${readyWithinMs} ms`);
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.on('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.on('error', () => resolve(false));
  });
}
