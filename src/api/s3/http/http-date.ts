/** The Date header of responses. */
import type { Clock } from '../../../base/clock.ts';
import { httpTime } from '../fields/values.ts';

/** The Date header. It is formatted only once per second. */
export class HttpDate {
  readonly #clock: Clock;
  #second = Number.NaN;
  #text = '';

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): string {
    const second = Math.floor(this.#clock.wallMs() / 1000);
    if (second !== this.#second) {
      this.#second = second;
      this.#text = httpTime(second * 1000);
    }
    return this.#text;
  }
}
