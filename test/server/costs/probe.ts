/**
 * Is loaded into a server with `--import`, and measures its main thread for as long as a client is connected to its
 * socket. The server's own meter of steps is too coarse for one request, and cannot be reset.
 */
import { rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { isMainThread } from 'node:worker_threads';

export type Cost = {
  /** The most CPU time between two runs of the timers. */
  readonly stepMs: number;
  /** The growth of the objects and buffers that survive a garbage collection. It can be too low by `slackMiB`. */
  readonly heldMiB: number;
  /** The growth of the process, which includes garbage, other threads and native memory. */
  readonly residentMiB: number;
};

const MiB = 2 ** 20;
const slackMiB = 16;
let collect: NodeJS.GCFunction | undefined;
let survivedMiB = 0;

function threadMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

/** The young generation has a fixed size and is mostly garbage, so it does not count. */
function usedMiB(): number {
  const spaces = getHeapSpaceStatistics().filter((space) => space.space_name !== 'new_space');
  return spaces.reduce((sum, space) => sum + space.space_used_size, getHeapStatistics().external_memory) / MiB;
}

function collectAbove(limitMiB: number): void {
  if (usedMiB() <= limitMiB) return;
  if (collect === undefined) {
    setFlagsFromString('--expose-gc');
    setFlagsFromString('--no-concurrent-array-buffer-sweeping');
    collect = runInNewContext('gc') as NodeJS.GCFunction;
  }
  collect();
  // V8 subtracts the buffers that it has freed only when the next collection begins.
  collect({ type: 'minor' });
  survivedMiB = usedMiB();
}

/** Returns the function that ends the measurement. The collections that it forces are not part of any step. */
function measure(): () => Cost {
  collectAbove(survivedMiB + slackMiB / 4);
  const before = { heldMiB: survivedMiB, residentBytes: process.memoryUsage.rss() };
  const cost = { stepMs: 0, heldMiB: 0, residentMiB: 0 };
  let sinceMs = threadMs();
  const sample = () => {
    cost.stepMs = Math.max(cost.stepMs, threadMs() - sinceMs);
    cost.residentMiB = Math.max(cost.residentMiB, (process.memoryUsage.rss() - before.residentBytes) / MiB);
    collectAbove(before.heldMiB + cost.heldMiB + slackMiB);
    cost.heldMiB = Math.max(cost.heldMiB, survivedMiB - before.heldMiB);
    sinceMs = threadMs();
  };
  const timer = setInterval(sample, 2);
  return () => {
    clearInterval(timer);
    sample();
    // What the request has held must not become part of the next one's baseline.
    if (cost.heldMiB > slackMiB / 4) survivedMiB = 0;
    return cost;
  };
}

if (isMainThread) {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const end = measure();
    socket.on('end', () => socket.end(JSON.stringify(end()))).resume();
    socket.write(' ');
  });
  const path = join(process.env.TEST_PROBE_FOLDER ?? '', String(process.pid));
  // The launcher has loaded this file too, before it replaced itself by the server.
  rmSync(path, { force: true });
  server.listen(path).unref();
}
