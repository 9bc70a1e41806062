/** The object keys that wait to be compared with a target. It lives in memory, and a new run rebuilds it. */

import { compareBytes, utf8 } from '../../base/bytes.ts';

/** Why a key waits. `Infinity` in the first two fields means that the key holds nothing back. */
export type Due = {
  /** The target lacks no change of the key from before this time. */
  readonly sinceMs: number;
  /** The change log must be read again after this revision if the run ends now. */
  readonly revision: number;
  readonly bytes: number;
  /** If a scan has found the key, it must be repeated after this key if the run ends now. */
  readonly scanAfter?: string;
  /** How often the copy has failed in a row, and when to try again by the monotonic clock. */
  readonly failures?: number;
  readonly notBeforeMs?: number;
  /** The key does not start while this other key is in the backlog, unless the time has come to look again. */
  readonly waits?: { readonly key: string; readonly untilMs: number } | undefined;
  /** When a last file first had to wait, by the wall clock. */
  readonly triedAtMs?: number;
};

export type BacklogSummary = Pick<Due, 'sinceMs' | 'revision' | 'bytes'> & {
  readonly objects: number;
  /** How many keys a scan has found, and the earliest `scanAfter` among them. */
  readonly scanned: number;
  readonly scanAfter: string | undefined;
};

/** Beyond this many keys, the change log is not read. If it is trimmed meanwhile, a scan follows. */
const maxKeys = 100_000;

export class Backlog {
  readonly #waiting = new Map<string, Due>();
  readonly #running = new Map<string, Due>();

  get isFull(): boolean {
    return this.#waiting.size >= maxKeys;
  }

  get runningCount(): number {
    return this.#running.size;
  }

  has(key: string): boolean {
    return this.#waiting.has(key) || this.#running.has(key);
  }

  /** A key that is being copied waits again, because that copy may have read an older state. */
  add(key: string, due: Due): void {
    const earlier = this.#waiting.get(key);
    this.#waiting.set(key, earlier === undefined ? due : merged(earlier, due));
  }

  /** Starts the key that has waited longest, among those that `mayStart` accepts. */
  take(mayStart: (due: Due) => boolean): { readonly key: string; readonly due: Due } | undefined {
    for (const [key, due] of this.#waiting) {
      if (this.#running.has(key) || !mayStart(due)) continue;
      this.#waiting.delete(key);
      this.#running.set(key, due);
      return { key, due };
    }
    return undefined;
  }

  /** Ends the copy of a key. With `again`, the key goes to the end of the queue. */
  finish(key: string, again?: Pick<Due, 'failures' | 'notBeforeMs' | 'waits' | 'triedAtMs'>): void {
    const [due, later] = [this.#running.get(key), this.#waiting.get(key)];
    this.#running.delete(key);
    if (due === undefined || again === undefined) return;
    this.#waiting.delete(key);
    this.#waiting.set(key, { ...(later === undefined ? due : merged(due, later)), ...again });
  }

  /** Call this when changes were lost and a scan begins. The scan covers the keys that wait now. */
  forgetLog(): void {
    // A running copy may have read an old state, and the scan cannot find it before its announcement.
    for (const [key, due] of this.#running) this.add(key, due);
    for (const keys of [this.#waiting, this.#running])
      for (const [key, due] of keys) keys.set(key, { ...due, revision: Number.POSITIVE_INFINITY });
  }

  summarize(): BacklogSummary {
    const none = Number.POSITIVE_INFINITY;
    const summary = { sinceMs: none, revision: none, bytes: 0, objects: 0, scanned: 0 };
    const pages = new Set<string>();
    for (const keys of [this.#waiting, this.#running]) {
      for (const [key, due] of keys) {
        summary.sinceMs = Math.min(summary.sinceMs, due.sinceMs);
        summary.revision = Math.min(summary.revision, due.revision);
        summary.scanned += Number(due.scanAfter !== undefined);
        if (due.scanAfter !== undefined) pages.add(due.scanAfter);
        if (due.sinceMs === none || (keys === this.#running && this.#waiting.has(key))) continue;
        summary.objects += 1;
        summary.bytes += due.bytes;
      }
    }
    return { ...summary, scanAfter: firstKey([...pages]) };
  }
}

export function inKeyOrder(left: string, right: string): number {
  return compareBytes(utf8(left), utf8(right));
}

export function firstKey(keys: readonly (string | undefined)[]): string | undefined {
  return keys.filter((key) => key !== undefined).sort(inKeyOrder)[0];
}

function merged(earlier: Due, later: Due): Due {
  return {
    ...earlier,
    ...later,
    waits: undefined,
    sinceMs: Math.min(earlier.sinceMs, later.sinceMs),
    revision: Math.min(earlier.revision, later.revision),
  };
}
