import { onTestFinished } from 'vitest';
import { hourMs } from '../../../src/base/units.ts';
import { tester } from '../../virtual/scheduler.ts';

/** The clock of the test's own simulated machine, which its servers and clients share. It is reset after the test. */
export class WallClock {
  aheadHours = 0;
  /** When the clock was set, in monotonic time. */
  readonly setAtMs: number[] = [];

  constructor() {
    onTestFinished(() => this.set(0));
  }

  set(aheadHours: number): void {
    tester.machine.clockAheadMs = aheadHours * hourMs;
    this.aheadHours = aheadHours;
    this.setAtMs.push(performance.now());
  }
}
