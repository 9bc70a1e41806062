/** A simulated process. A pause holds its events back, and its end drops them, so no `finally` of a killed one runs. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import { inspect } from 'node:util';
import { enqueue, nowMs, ScheduledEvent } from './event-loop.ts';
import type { VirtualMachine } from './machine.ts';

const running = new AsyncLocalStorage<VirtualProcess>();
/** Processes start from here, so that none inherits the values of an `AsyncLocalStorage` from its parent. */
const emptyContext = new AsyncResource('VirtualProcess');
let lastId = 100;

/** The process whose code is running, unless it is the test itself. */
export const runningProcess = (): VirtualProcess | undefined => running.getStore();

export class VirtualProcess {
  readonly id = ++lastId;
  readonly machine: VirtualMachine;
  /** Receives what the process writes to its standard output and error. */
  readonly log: (text: string) => void;
  readonly startedAtMs = nowMs();
  /** Its sockets, files and locks. `release` does what an operating system does with them when a process ends. */
  readonly resources = new Set<{ release(): void }>();
  /** Has the listeners that the program has added with `process.on`. */
  readonly listeners = new EventEmitter();
  workingDirectory = '/';
  isDead = false;

  readonly #end = Promise.withResolvers<number | null>();
  /** Resolves with the exit code, or with null if the process was killed. */
  readonly exited = this.#end.promise;
  readonly #context = emptyContext.runInAsyncScope(() => running.run(this, () => new AsyncResource('VirtualProcess')));
  /** The events that have become due during a pause. */
  #held: ScheduledEvent[] | undefined;

  constructor(machine: VirtualMachine, log: (text: string) => void = () => {}) {
    this.machine = machine;
    this.log = log;
  }

  get isPaused(): boolean {
    return this.#held !== undefined;
  }

  /** Runs code as a part of this process, at once. */
  run<T>(act: () => T): T {
    return this.#context.runInAsyncScope(act);
  }

  /** The event loop calls this when an event is due. */
  deliver(event: ScheduledEvent): void {
    try {
      if (this.#held !== undefined) this.#held.push(event);
      else if (event.act !== undefined) this.run(event.act);
    } catch (error) {
      this.crash(error);
    }
  }

  /** Does what Node does with an error that nothing has caught. */
  crash(error: unknown): void {
    if (this.isDead || this.run(() => this.listeners.emit('uncaughtException', error))) return;
    this.log(`Uncaught ${inspect(error)}\n`);
    this.exit(1);
  }

  exit(code: number | null): void {
    if (this.isDead) return;
    this.isDead = true;
    this.#held = undefined;
    for (const resource of this.resources) resource.release();
    this.resources.clear();
    this.listeners.removeAllListeners();
    this.#end.resolve(code);
  }

  pause(): void {
    if (!this.isDead) this.#held ??= [];
  }

  resume(): void {
    for (const event of this.#held ?? []) enqueue(event);
    this.#held = undefined;
  }

  /** A signal for which the program does not listen kills it. */
  signal(name: NodeJS.Signals): void {
    if (name === 'SIGSTOP') this.pause();
    else if (name === 'SIGCONT') this.resume();
    else if (this.listeners.listenerCount(name) === 0) this.exit(null);
    else enqueue(new ScheduledEvent(0, () => this.listeners.emit(name, name), this));
  }
}
