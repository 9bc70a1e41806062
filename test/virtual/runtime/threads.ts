/**
 * Worker threads that only compute and answer messages, such as those for layouts. Each gets a new instance of its main
 * file, and runs in events of its process. The data threads need more than that.
 */
import { EventEmitter } from 'node:events';
import { replaceModule } from '../modules.ts';
import { random } from '../random.ts';
import { after, current, nowMs } from '../scheduler.ts';
import { refuseCalls } from './unsimulated.ts';

const startMs = 20;
const maxMessageMs = 0.5;
let lastThreadId = 0;

class Worker extends EventEmitter {
  readonly threadId = ++lastThreadId;
  readonly #parentPort = Object.assign(new EventEmitter(), {
    postMessage: (message: unknown) => this.#send(this, message),
  });
  #busyUntilMs = nowMs() + startMs;
  #hasEnded = false;

  constructor(file: URL, { workerData }: { readonly workerData?: unknown } = {}) {
    super();
    const query = `?thread=${this.threadId}`;
    const parentPort = this.#parentPort;
    replaceModule(`node:worker_threads${query}`, { parentPort, workerData: structuredClone(workerData) });
    // The instance of the file stays in memory for good, and must not keep the whole server there.
    current().resources.add({ release: () => this.removeAllListeners() });
    this.#inOrder(async () => {
      await import(file.href + query);
      if (parentPort.listenerCount('message') === 0) this.#inOrder(() => this.#end(0));
    });
  }

  postMessage(message: unknown): void {
    this.#send(this.#parentPort, message);
  }

  async terminate(): Promise<void> {
    this.#end(1);
  }

  #send(receiver: EventEmitter, message: unknown): void {
    const copy = structuredClone(message);
    this.#inOrder(() => receiver.emit('message', copy));
  }

  #inOrder(act: () => unknown): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs()) + maxMessageMs * (0.1 + 0.9 * random());
    after(this.#busyUntilMs - nowMs(), () => {
      if (this.#hasEnded) return;
      Promise.try(act).catch((error: unknown) => {
        this.emit('error', error);
        this.#end(1);
      });
    });
  }

  #end(code: number): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.emit('exit', code);
  }
}

export function installThreads(): void {
  replaceModule('node:worker_threads', { Worker });
  refuseCalls('node:worker_threads', ['MessageChannel']);
}
