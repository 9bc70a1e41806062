/** Timers and clocks on virtual time. */
import { AsyncResource } from 'node:async_hooks';
import { promisify } from 'node:util';
import { replaceModule } from '../modules.ts';
import { after, current, nowMs, type ScheduledEvent } from '../scheduler.ts';

/** Every simulation begins at noon on a Monday. */
const beginningMs = Date.UTC(2027, 0, 4, 12);
/** An iteration of the event loop takes some time, or a program that polls in each iteration would stop the clocks. */
const iterationMs = 0.01;

type Callback = (...args: unknown[]) => void;
type WaitOptions = { readonly signal?: AbortSignal };

/** Its callback sees the values of `AsyncLocalStorage` that its creator saw, as in Node. */
class Timer extends AsyncResource {
  readonly #owner = current();
  readonly #ms: number;
  #act: (() => void) | undefined;
  #event: ScheduledEvent | undefined;

  constructor(ms: number, act: () => void) {
    super('VirtualTimer');
    this.#ms = ms;
    this.#act = () => this.runInAsyncScope(act);
    this.refresh();
  }

  refresh(): this {
    this.#event?.cancel();
    this.#event = this.#act && after(this.#ms, this.#act, this.#owner);
    return this;
  }

  close(): this {
    this.#act = undefined;
    return this.refresh();
  }

  /** A simulated process ends when its program returns, so no timer keeps it alive. */
  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** Node waits for one millisecond if a delay is too short, or longer than 24.8 days. */
const delayOf = (ms = 0): number => (ms >= 1 && ms < 2 ** 31 ? Math.trunc(ms) : 1);

function wait<T>(ms: number, value: T, { signal }: WaitOptions = {}): Promise<T> {
  return new Promise((resolve, reject) => {
    const event = after(ms, () => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    });
    const abort = () => {
      event.cancel();
      const error = new Error('The operation was aborted', { cause: signal?.reason });
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }));
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}

const promises = {
  setTimeout: (ms?: number, value?: unknown, options?: WaitOptions) => wait(delayOf(ms), value, options),
  setImmediate: (value?: unknown, options?: WaitOptions) => wait(iterationMs, value, options),
  async *setInterval(ms?: number, value?: unknown, options?: WaitOptions) {
    for (;;) yield await wait(delayOf(ms), value, options);
  },
};

const clear = (timer?: Partial<Disposable> | null): void => timer?.[Symbol.dispose]?.();

const timers = {
  setTimeout: (act: Callback, ms?: number, ...args: unknown[]) => new Timer(delayOf(ms), () => act(...args)),
  setImmediate: (act: Callback, ...args: unknown[]) => new Timer(iterationMs, () => act(...args)),
  setInterval(act: Callback, ms?: number, ...args: unknown[]): Timer {
    const timer = new Timer(delayOf(ms), () => {
      timer.refresh();
      act(...args);
    });
    return timer;
  },
  clearTimeout: clear,
  clearImmediate: clear,
  clearInterval: clear,
};

const wallMs = (): number => Math.floor(beginningMs + nowMs() + current().machine.clockAheadMs);
const uptimeMs = (): number => nowMs() - current().startedAtMs;
const nanoseconds = (): bigint => BigInt(Math.round(nowMs() * 1e6));

function hrtime([seconds, rest] = [0, 0]): [number, number] {
  const since = nanoseconds() - BigInt(seconds) * 1_000_000_000n - BigInt(rest);
  return [Number(since / 1_000_000_000n), Number(since % 1_000_000_000n)];
}

export function installTime(): void {
  Object.assign(timers.setTimeout, { [promisify.custom]: promises.setTimeout });
  Object.assign(globalThis, timers);
  replaceModule('node:timers', { ...timers, promises });
  replaceModule('node:timers/promises', promises);
  AbortSignal.timeout = (ms) => {
    const control = new AbortController();
    after(delayOf(ms), () =>
      control.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError')),
    );
    return control.signal;
  };

  process.env.TZ = 'UTC';
  Date.now = wallMs;
  globalThis.Date = new Proxy(Date, {
    construct: (original, args, target) =>
      Reflect.construct(original, args.length > 0 ? args : [wallMs()], target === Date ? original : target),
  });
  performance.now = uptimeMs;
  performance.eventLoopUtilization = () => ({ idle: uptimeMs(), active: 0, utilization: 0 });
  Object.defineProperty(performance, 'timeOrigin', { get: () => beginningMs + current().startedAtMs });
  process.uptime = () => uptimeMs() / 1000;
  process.hrtime = Object.assign(hrtime, { bigint: nanoseconds });
}
