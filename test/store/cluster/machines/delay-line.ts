/** Delays packets that the network namespace of this process forwards. It needs a C compiler. */
import { spawn } from 'node:child_process';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { run } from './machine.ts';

type Line = {
  /** A folder for the compiled program. */
  readonly folder: string;
  /** Each line of this process needs another number. */
  readonly number: number;
  readonly delayMs: number;
  /** The packets to delay, as selectors of `ip rule`. */
  readonly selectors: readonly (readonly string[])[];
};

export async function becomeRouter(): Promise<void> {
  const noFilter = ['net.ipv4.conf.all.rp_filter=0', 'net.ipv4.conf.default.rp_filter=0'];
  await run(['sysctl', 'net.ipv4.ip_forward=1', ...noFilter]);
}

/**
 * Unlike with a relay, TCP sees this delay, so its windows and buffers limit the rate as on a real link. Returns the
 * device from which the delayed packets come.
 */
export async function startDelayLine(line: Line, cleanUp: AsyncDisposableStack): Promise<string> {
  const program = join(line.folder, 'delay-line');
  await run(['cc', '-std=gnu23', '-O2', '-o', program, join(import.meta.dirname, 'delay-line.c')]);
  const table = String(1000 + line.number);
  const device = `delay${table}`;
  const child = spawn(program, [device, String(line.delayMs)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUp.defer(() => void child.stdin.end());
  if ((await child.stdout[Symbol.asyncIterator]().next()).done) throw new Error('the delay line did not start');
  // A late packet looks like congestion to TCP.
  setPriority(child.pid as number, constants.priority.PRIORITY_HIGHEST);
  // The long queue keeps the packets that arrive while the delay line waits for a core.
  await run(['ip', 'link', 'set', device, 'up', 'txqueuelen', '30000']);
  await run(['ip', 'route', 'add', 'default', 'dev', device, 'table', table]);
  await run(['ip', 'rule', 'add', 'priority', '1', 'iif', device, 'table', 'main']);
  for (const selector of line.selectors) await run(['ip', 'rule', 'add', 'priority', '2', ...selector, 'table', table]);
  return device;
}
