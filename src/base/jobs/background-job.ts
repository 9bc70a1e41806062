/**
 * Runs a function repeatedly, with a pause in between, until the job is stopped. A failure is logged and does not end
 * the process. If the same failure repeats, it is logged only once.
 */
import type { Clock } from '../clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../errors.ts';
import type { Log } from '../observe/log.ts';

export type BackgroundJobOptions = {
  readonly name: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly pauseMs: number;
  readonly round: (signal: AbortSignal) => Promise<void>;
};

export class BackgroundJob {
  readonly #options: BackgroundJobOptions;
  readonly #stop = new AbortController();
  #alarm = new AbortController();
  readonly #running: Promise<void>;

  constructor(options: BackgroundJobOptions) {
    this.#options = options;
    this.#running = this.#run();
  }

  /** Ends the pause. If the function is running, it runs again immediately afterwards. */
  wake(): void {
    this.#alarm.abort();
  }

  async stop(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', `${this.#options.name} is stopping`));
    this.wake();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { name, log, round } = this.#options;
    let logged = '';
    while (!this.#stop.signal.aborted) {
      if (this.#alarm.signal.aborted) this.#alarm = new AbortController();
      try {
        await round(this.#stop.signal);
        logged = '';
      } catch (error) {
        const { message } = toCopysetError(error);
        if (!this.#stop.signal.aborted && message !== logged)
          log.warn('Background job failed and will be tried again.', { job: name, error });
        logged = message;
      }
      await this.#pause();
    }
  }

  async #pause(): Promise<void> {
    const { clock, pauseMs } = this.#options;
    try {
      await clock.sleep(pauseMs, { signal: this.#alarm.signal });
    } catch (error) {
      // A CopysetError only means that the job was stopped or woken.
      if (!isCopysetError(error)) throw error;
    }
  }
}
