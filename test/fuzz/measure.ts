/** Checks that an input costs CPU time and memory in proportion to its size. */
import assert from 'node:assert/strict';
import { KiB, MiB } from '../../src/base/units.ts';
import { expandRepeats, type FuzzTarget } from './target.ts';

/** The limits are for two servers whose code is instrumented, and include a restart of both. */
const limits = {
  cpuMs: (bytes: number) => 300 + (4 * bytes) / KiB,
  memoryBytes: (bytes: number) => 64 * MiB + 200 * bytes,
};

/** Loading and compiling code also takes time and memory, so only a cost that repeats itself counts. */
const attempts = 3;

export async function checkWithCost(target: FuzzTarget, data: Buffer): Promise<void> {
  const input = expandRepeats(data);
  for (let attempt = 1; ; attempt++) {
    const before = usage();
    await target.check(input);
    const after = usage();
    const cpuMs = Math.round(after.cpuMs - before.cpuMs);
    const memoryBytes = after.memoryBytes - before.memoryBytes;
    if (cpuMs <= limits.cpuMs(input.byteLength) && memoryBytes <= limits.memoryBytes(input.byteLength)) return;
    assert.ok(attempt < attempts, `${input.byteLength} bytes cost ${cpuMs} ms of CPU time and ${memoryBytes} bytes`);
  }
}

function usage() {
  const { user, system } = process.threadCpuUsage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return { cpuMs: (user + system) / 1000, memoryBytes: heapUsed + arrayBuffers };
}
