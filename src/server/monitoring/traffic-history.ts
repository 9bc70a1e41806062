/** Keeps the S3 traffic of the last hour in memory, for the charts of the console. */

import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import type { Clock } from '../../base/clock.ts';
import type { Traffic, TrafficPoint } from '../../contracts/admin/console-service.ts';

const stepMs = 10_000;
const maxPoints = 360;

type Slot = { readonly step: number; readonly point: { -readonly [Name in keyof TrafficPoint]: number } };

export class TrafficHistory {
  readonly #clock: Clock;
  readonly #firstStep: number;
  /** A ring, with one more slot for the current step. */
  readonly #slots: Slot[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#firstStep = this.#step();
  }

  add({ status, receivedBytes, sentBytes }: Pick<RequestRecord, 'status' | 'receivedBytes' | 'sentBytes'>): void {
    const { point } = this.#slotOf(this.#step());
    point.requests += 1;
    if (status >= 500) point.errors += 1;
    point.bytesIn += receivedBytes;
    point.bytesOut += sentBytes;
  }

  recent(): Traffic {
    const end = this.#step();
    const length = Math.max(0, Math.min(maxPoints, end - this.#firstStep));
    const points = Array.from({ length }, (_, at) => ({ ...this.#slotOf(end - length + at).point }));
    return { stepMs, endMs: end * stepMs, points };
  }

  #step(): number {
    return Math.floor(this.#clock.wallMs() / stepMs);
  }

  #slotOf(step: number): Slot {
    const at = step % (maxPoints + 1);
    const known = this.#slots[at];
    if (known?.step === step) return known;
    const fresh = { step, point: { requests: 0, errors: 0, bytesIn: 0, bytesOut: 0 } };
    this.#slots[at] = fresh;
    return fresh;
  }
}
