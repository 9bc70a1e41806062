/**
 * The one queue of a simulation. Everything that a program waits for is an event in it, and the time jumps from one
 * event to the next. Other files use it through scheduler.ts.
 */
import { createHash } from 'node:crypto';
import { basename } from 'node:path';
import { setImmediate } from 'node:timers';
import { getCallSites } from 'node:util';
import { Heap } from './heap.ts';

/** The process to which an event belongs. */
type Owner = {
  readonly id: number;
  readonly machine: { readonly name: string };
  readonly isDead: boolean;
  deliver(event: ScheduledEvent): void;
};

const queue = new Heap<ScheduledEvent>();
const eventsPerBatch = 256;
let timeMs = 0;
let scheduled = 0;
let isRunning = false;
let holds = 0;
let tracer: ((line: string) => void) | undefined;

const trace = createHash('sha256');
/** The times, owners and numbers of the latest events, which are hashed together. */
const recent = new Float64Array(3 * 1024);
let happened = 0;

/** The number of events so far and the time, for a watchdog in another thread. */
export const progress = new Float64Array(new SharedArrayBuffer(16));

function callers(): string {
  const sites = getCallSites(24).filter(({ scriptName }) => scriptName !== '' && !scriptName.startsWith('node:'));
  const places = sites.map(({ scriptName, lineNumber }) => `${basename(scriptName)}:${lineNumber}`);
  return places.filter((place) => !/^(event-loop|scheduler|process|time)\.ts/.test(place)).join(' ');
}

export class ScheduledEvent {
  readonly atMs: number;
  readonly number = ++scheduled;
  readonly owner: Owner;
  /** The code that has asked for the event, if events are traced. */
  readonly origin = tracer === undefined ? '' : callers();
  act: (() => void) | undefined;

  constructor(ms: number, act: () => void, owner: Owner) {
    if (!Number.isFinite(ms)) throw new Error(`An event cannot happen in ${ms} ms.`);
    this.atMs = timeMs + Math.max(0, ms);
    this.act = act;
    this.owner = owner;
  }

  cancel(): void {
    this.act = undefined;
  }
}

/** An event that is overdue happens before the others. */
export function enqueue(event: ScheduledEvent): void {
  queue.add(event);
  if (!isRunning) runBatch();
}

/** Node runs all ticks and promises between two immediates, so each event is complete before the next one begins. */
function runBatch(): void {
  isRunning = queue.size > 0 && holds === 0;
  if (!isRunning) return;
  for (let iteration = 0; iteration < eventsPerBatch; iteration++) setImmediate(runNext);
  setImmediate(runBatch);
}

function runNext(): void {
  if (holds > 0) return;
  let event = queue.takeFirst();
  while (event !== undefined && (event.act === undefined || event.owner.isDead)) event = queue.takeFirst();
  if (event === undefined) return;
  timeMs = Math.max(timeMs, event.atMs);
  const at = (3 * happened++) % recent.length;
  recent[at] = timeMs;
  recent[at + 1] = event.owner.id;
  recent[at + 2] = event.number;
  if (at + 3 === recent.length) trace.update(recent);
  progress[0] = happened;
  progress[1] = timeMs;
  tracer?.(`${timeMs.toFixed(3)} #${event.number} ${event.owner.machine.name}[${event.owner.id}] ${event.origin}\n`);
  event.owner.deliver(event);
}

/** No event happens until the returned function is called. */
export function holdTime(): () => void {
  holds++;
  return () => {
    holds--;
    if (!isRunning) runBatch();
  };
}

export const isTimeHeld = (): boolean => holds > 0;

/** Describes each further event in a line. That makes a run several times slower. */
export function traceEvents(write: typeof tracer): void {
  tracer = write;
}

/** The virtual time since the simulation began. It never goes back. */
export const nowMs = (): number => timeMs;

/** Advances all clocks at once, also the monotonic ones, as if every machine had been suspended. */
export function leap(ms: number): void {
  timeMs += ms;
}

/** Equal digests mean that the same events have happened in the same processes at the same times. */
export const traceDigest = (): string => trace.copy().update(recent).digest('hex').slice(0, 16);
