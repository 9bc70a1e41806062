/** Detects a simulation that makes no progress. No limit is in wall time, so a busy machine cannot fail a run. */
import { Worker } from 'node:worker_threads';
import { progress, traceEvents } from './event-loop.ts';
import { after, tester } from './scheduler.ts';

const periodMs = 10_000;
/** A program that polls in every iteration of its event loop causes twice this many events. */
const maxEventsInPeriod = 500_000;
const shownEvents = 12;

export type ThreadData = {
  readonly progress: Float64Array;
  readonly file: string | number;
  readonly maxCpuSeconds: number;
};

/**
 * Kills this process if it computes for that long within one virtual second, and writes its stack to the file. It also
 * kills it when its parent has gone. Call this before `installPlatform`, because it starts a real thread.
 */
export function watchForEndlessLoop(file: string | number, maxCpuSeconds = 60): void {
  const workerData: ThreadData = { progress, file, maxCpuSeconds };
  new Worker(new URL('./watchdog-thread.ts', import.meta.url), { workerData, execArgv: [] }).unref();
}

type Stalls = {
  /** Returns a number that changes whenever the test makes progress. */
  readonly position: () => number;
  /** A leap does not count towards this time. */
  readonly patienceMs: number;
  readonly report: (problem: Error) => void;
};

/** Reports a test that waits for ever, and a program that repeats something without a pause. */
export function watchForStalls({ position, patienceMs, report }: Stalls): Disposable {
  let [lastPosition, lastEvents, waitedMs] = [position(), progress[0] ?? 0, 0];
  const check = () => {
    const [events = 0] = progress;
    const isSpinning = events - lastEvents > maxEventsInPeriod;
    waitedMs = position() === lastPosition ? waitedMs + periodMs : 0;
    lastPosition = position();
    lastEvents = events;
    if (isSpinning) reportNextEvents(report);
    else if (waitedMs < patienceMs) next = after(periodMs, check, tester);
    else report(new Error(`The run hangs: it has made no progress for ${patienceMs / 60_000} virtual minutes.`));
  };
  let next = after(periodMs, check, tester);
  return { [Symbol.dispose]: () => next.cancel() };
}

function reportNextEvents(report: Stalls['report']): void {
  const lines: string[] = [];
  traceEvents((line) => {
    if (lines.push(line) !== shownEvents) return;
    traceEvents(undefined);
    report(new Error(`Something is repeated without a pause. The latest events are:\n${lines.join('')}`));
  });
}
