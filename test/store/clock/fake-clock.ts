/**
 * Sets the wall clock of a single process by hours in both directions, while it runs. It uses libfaketime
 * (github.com/wolfcw/libfaketime); monotonic time does not change.
 */
import { globSync, renameSync, writeFileSync } from 'node:fs';
import { hourMs } from '../../../src/base/units.ts';
import type { Missing } from '../../api/s3/stock-clients/support/presence.ts';

export type FakeTime = { readonly library: string };

export function findFakeTime(): FakeTime | Missing {
  const [library] = process.platform === 'linux' ? globSync('/usr/lib/*/faketime/libfaketimeMT.so.1') : [];
  return library === undefined ? { missing: 'libfaketime is not installed (Debian package faketime)' } : { library };
}

export class FakeClock {
  readonly #library: string;
  readonly #file: string;
  #aheadHours = 0;

  /** The processes read the offset of their clock from `file`. */
  constructor({ library }: FakeTime, file: string) {
    this.#library = library;
    this.#file = file;
    this.#write(0);
  }

  /** The command that starts a program with this clock. */
  get under(): readonly string[] {
    return [
      'env',
      `LD_PRELOAD=${this.#library}`,
      `FAKETIME_TIMESTAMP_FILE=${this.#file}`,
      'FAKETIME_NO_CACHE=1',
      'DONT_FAKE_MONOTONIC=1',
    ];
  }

  /** Clients with this clock change in the same step as the store. */
  set(aheadHours: number): void {
    this.#write(aheadHours);
    this.#aheadHours = aheadHours;
  }

  wallMs(): number {
    return Date.now() + this.#aheadHours * hourMs;
  }

  #write(aheadHours: number): void {
    writeFileSync(`${this.#file}.new`, `${aheadHours < 0 ? '' : '+'}${aheadHours}h\n`);
    renameSync(`${this.#file}.new`, this.#file); // atomic, so that it is never read in part
  }
}
