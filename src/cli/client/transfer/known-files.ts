/**
 * Remembers which files of a directory were equal to which objects, so that the next `sync` need not read them. It
 * keeps each file's stamp and the ETag of its object. This is only a cache: without it, files are hashed.
 */
import { hash } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import { dayMs } from '../../../base/units.ts';
import { defaultStateDirectory } from '../../../clients/transfer/upload-states.ts';

type Pair = { readonly directory: string; readonly endpoint: string; readonly url: string };

const maxFiles = 1_000_000;
const keptUnusedMs = 30 * dayMs;

export class KnownFiles {
  readonly #path: string;
  readonly #before: ReadonlyMap<string, string>;
  /** Only what this command has seen is saved, so that deleted files are forgotten. */
  readonly #now = new Map<string, string>();
  #hasNews = false;

  private constructor(path: string, before: ReadonlyMap<string, string>) {
    this.#path = path;
    this.#before = before;
  }

  /** A record that is missing, unreadable or damaged counts as empty. */
  static async open({ directory, endpoint, url }: Pair, stateDirectory = defaultStateDirectory()): Promise<KnownFiles> {
    const path = join(stateDirectory, 'files', hash('sha256', JSON.stringify([resolve(directory), endpoint, url])));
    const reading = readFile(path, 'utf8').then((text) => new Map<string, string>(JSON.parse(text)));
    return new KnownFiles(path, await reading.catch(() => new Map()));
  }

  has(name: string): boolean {
    return this.#before.has(name);
  }

  /** Whether the file with this stamp is known to have the content of the object with this ETag. */
  isEqual(name: string, stamp: string, etag: string): boolean {
    const known = this.#before.get(name);
    if (known !== `${stamp} ${etag}`) return false;
    this.#now.set(name, known);
    return true;
  }

  /** Notes that a file had the content of an object. The stamp must be from before the file was read. */
  note(name: string, stamp: string | undefined, etag: string): void {
    if (stamp === undefined || etag === '' || this.#now.size >= maxFiles) return;
    this.#now.set(name, `${stamp} ${etag}`);
    this.#hasNews = true;
  }

  /** Never rejects, because the copy has succeeded anyway. */
  async save(): Promise<void> {
    const now = new Date(systemClock.wallMs());
    await (this.#hasNews ? this.#write() : utimes(this.#path, now, now)).catch(() => undefined);
  }

  async #write(): Promise<void> {
    const [folder, fresh] = [dirname(this.#path), `${this.#path}.${process.pid}`];
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await writeFile(fresh, JSON.stringify([...this.#now]), { mode: 0o600 });
    await rename(fresh, this.#path);
    // The folder grows only by new records, so that is when old ones go.
    for (const name of this.#before.size === 0 ? await readdir(folder) : []) {
      const path = join(folder, name);
      if (/^[0-9a-f]{64}(\.\d+)?$/.test(name) && systemClock.wallMs() - (await stat(path)).mtimeMs > keptUnusedMs)
        await rm(path);
    }
  }
}
