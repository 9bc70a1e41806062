/** Virtual time, as the parts of the platform and tests use it. Computing takes no time. */
import { enqueue, ScheduledEvent } from './event-loop.ts';
import { addMachine } from './machine.ts';
import { runningProcess, VirtualProcess } from './process.ts';

export { leap, nowMs, type ScheduledEvent, traceDigest } from './event-loop.ts';

/** The test's own process, which has a machine to itself. */
export const tester = new VirtualProcess(addMachine('tester'), process.stderr.write.bind(process.stderr));

export const current = (): VirtualProcess => runningProcess() ?? tester;

/** Runs `act` as a part of `owner`: later if that is paused, and never if it has ended. */
export function after(ms: number, act: () => void, owner: VirtualProcess = current()): ScheduledEvent {
  const event = new ScheduledEvent(ms, act, owner);
  enqueue(event);
  return event;
}

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => after(ms, resolve));
