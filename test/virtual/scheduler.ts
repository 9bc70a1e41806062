/** Virtual time, as the parts of the platform and tests use it. Computing takes no time. */
import { enqueue, holdTime, ScheduledEvent } from './event-loop.ts';
import { addMachine } from './machine.ts';
import { runningProcess, VirtualProcess } from './process.ts';

// biome-ignore lint/performance/noBarrelFile: the event loop is a file of its own only because processes need it too.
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

/** Lets time stand still during real asynchronous work, which must not wait for anything simulated. */
export async function outside<T>(work: () => Promise<T>): Promise<T> {
  const release = holdTime();
  const result = Promise.try(work);
  result.then(release, release);
  await sleep(0);
  return await result;
}

/** Returns a function that gives each process a value of its own. */
export function perProcess<T>(create: (owner: VirtualProcess) => T): () => T {
  const values = new WeakMap<VirtualProcess, T>();
  return () => {
    const owner = current();
    if (!values.has(owner)) values.set(owner, create(owner));
    return values.get(owner) as T;
  };
}
