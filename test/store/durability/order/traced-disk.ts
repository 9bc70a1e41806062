/**
 * Tracks what POSIX guarantees after a power cut: bytes that were synced after they were written, and names whose
 * directory was synced after they were created. Items are the recognizable blocks and records in a file. An item is
 * durable when its bytes and all names on its path are.
 */
import { dirname } from 'node:path';

type TracedFile = { readonly written: Set<string>; readonly synced: Set<string> };

/** What a running sync makes durable when it returns. */
export type PendingSync = { readonly items: readonly string[]; readonly names: readonly string[] };

export class TracedDisk {
  readonly #files = new Map<string, TracedFile>();
  /** Created names, and whether their directory was synced since. */
  readonly #names = new Map<string, 'synced' | 'unsynced'>();

  /** A directory was created, or a file was opened that is created if it is missing. */
  made(path: string): void {
    if (!this.#names.has(path)) this.#names.set(path, 'unsynced');
  }

  renamed(from: string, to: string): void {
    const file = this.#files.get(from);
    this.removed(from);
    this.removed(to);
    if (file !== undefined) this.#files.set(to, file);
    this.made(to);
  }

  removed(path: string): void {
    this.#files.delete(path);
    this.#names.delete(path);
  }

  wrote(path: string, items: readonly string[]): void {
    const { written } = this.#file(path);
    for (const item of items) written.add(item);
  }

  /** A sync covers what was written and created before it began. */
  syncBegins(path: string): PendingSync {
    const items = [...(this.#files.get(path)?.written ?? [])];
    const names = [...this.#names].flatMap(([name, state]) => (state === 'unsynced' ? [name] : []));
    return { items, names: names.filter((name) => dirname(name) === path) };
  }

  syncEnds(path: string, { items, names }: PendingSync): void {
    const file = this.#file(path);
    for (const item of items) if (file.written.delete(item)) file.synced.add(item);
    for (const name of names) if (this.#names.has(name)) this.#names.set(name, 'synced');
  }

  /** Paths of the files in which the item is durable, including their names. */
  durableIn(item: string): string[] {
    return [...this.#files].flatMap(([path, { synced }]) => (synced.has(item) && this.#isNamed(path) ? [path] : []));
  }

  #isNamed(path: string): boolean {
    if (this.#names.get(path) === 'unsynced') return false;
    return dirname(path) === path || this.#isNamed(dirname(path));
  }

  #file(path: string): TracedFile {
    const known = this.#files.get(path) ?? { written: new Set(), synced: new Set() };
    this.#files.set(path, known);
    return known;
  }
}
