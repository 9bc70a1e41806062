/** What all engines need that tests start as child processes. */
import type { ChildProcess } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';

export function hasEnded({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}

/** Kills the process and waits until it has ended, so that its ports are free again. */
export async function kill(child: ChildProcess): Promise<void> {
  if (hasEnded(child)) return;
  const exited = once(child, 'exit');
  child.kill('SIGKILL');
  await exited;
}

/** A free port of the loopback address: the preferred one if possible. */
export async function freePort(preferred = 0): Promise<number> {
  if (preferred !== 0 && (await isFree(preferred))) return preferred;
  const [port = 0] = await freePorts(1);
  return port;
}

/** Tests use ports below the ephemeral range, which by default begins at 32768 on Linux. */
const firstPort = 20_000;
const portCount = 6_000;

/**
 * Returns free ports of the loopback address, which the caller may open much later. The kernel does not assign them to
 * other sockets, and no other call returns them while this process lives, not even in another process.
 */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  const start = randomInt(portCount);
  for (let tried = 0; ports.length < count; tried++) {
    if (tried === portCount) throw new Error(`All ${portCount} ports from ${firstPort} on are in use or reserved`);
    const port = firstPort + ((start + tried) % portCount);
    if ((await reserve(port)) && (await isFree(port))) ports.push(port);
  }
  return ports;
}

/** Listens on `port + portCount` as a lock for `port`. The kernel releases that lock when the process ends. */
async function reserve(port: number): Promise<boolean> {
  return (await tryListening(port + portCount))?.unref() !== undefined;
}

async function tryListening(port: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  return await once(server, 'listening').then(
    () => server,
    () => undefined,
  );
}

export async function isFree(port: number): Promise<boolean> {
  const server = await tryListening(port);
  if (server === undefined) return false;
  server.close();
  await once(server, 'close');
  return true;
}

const maxStoppingMs = 5_000;

/** Sends a signal. After SIGSTOP, the other threads of a process keep running for a moment, so this waits for them. */
export function sendSignal(child: ChildProcess, signal: NodeJS.Signals): void {
  if (!child.kill(signal) || signal !== 'SIGSTOP' || process.platform !== 'linux') return;
  const pause = new Int32Array(new SharedArrayBuffer(4));
  for (let waitedMs = 0; waitedMs < maxStoppingMs && hasRunningThreads(child); waitedMs++) Atomics.wait(pause, 0, 0, 1);
}

function hasRunningThreads({ pid }: ChildProcess): boolean {
  try {
    const states = readdirSync(`/proc/${pid}/task`).map((id) => readFileSync(`/proc/${pid}/task/${id}/status`, 'utf8'));
    return states.some((state) => /^State:\s+[RS]/m.test(state));
  } catch {
    return false; // The process or one of its threads has just ended.
  }
}
