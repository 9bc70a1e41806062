/** Measures the CPU time of an operation, in this process and in the database that it has started. */
import { usageOf } from '../process-usage.ts';

/** Microseconds for one operation. */
export type CpuTime = { readonly nodeUs: number; readonly databaseUs: number };

/** Runs `work` often enough to warm up, and then `count` times. */
export async function cpuTimeOf(count: number, work: (at: number) => Promise<unknown>): Promise<CpuTime> {
  for (let at = 0; at < count / 2; at++) await work(count + at);
  const before = await readClocks();
  for (let at = 0; at < count; at++) await work(at);
  const after = await readClocks();
  const nodeUs = (after.ownUs - before.ownUs) / count;
  return { nodeUs, databaseUs: (after.allUs - before.allUs) / count - nodeUs };
}

async function readClocks() {
  const { cpuSeconds } = await usageOf(process.pid);
  const { user, system } = process.cpuUsage();
  return { allUs: cpuSeconds * 1e6, ownUs: user + system };
}
