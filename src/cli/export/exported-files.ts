/**
 * A local record of the files that exports have written. A repeated export replaces only these files, and only if no
 * other program has changed them. If the record is lost, the export reports outdated files instead of replacing them.
 */
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { CopysetError } from '../../base/errors.ts';
import { defaultStateDirectory } from '../../clients/transfer/upload-states.ts';

export type FileState = { readonly bytes: number; readonly modifiedAtMs: number };

const schema = `
  PRAGMA busy_timeout = 10000;
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS files (url TEXT PRIMARY KEY, bytes INTEGER NOT NULL, modified INTEGER NOT NULL)
    STRICT, WITHOUT ROWID;`;

export class ExportedFiles implements Disposable {
  readonly #database: DatabaseSync;

  constructor(stateDirectory = defaultStateDirectory()) {
    const path = join(stateDirectory, 'exported-files.sqlite');
    try {
      mkdirSync(stateDirectory, { recursive: true, mode: 0o700 });
      this.#database = new DatabaseSync(path);
      chmodSync(path, 0o600);
      this.#database.exec(schema);
    } catch (cause) {
      const problem = `cannot open ${path}: ${(cause as Error).message}; choose another directory with --state-dir`;
      throw new CopysetError('request.invalid', problem, { cause });
    }
  }

  /** Whether an export wrote this file, and it has not changed since. */
  has(url: string, { bytes, modifiedAtMs }: FileState): boolean {
    const found = this.#database.prepare('SELECT bytes, modified FROM files WHERE url = ?').get(url);
    return found?.bytes === bytes && found.modified === modifiedAtMs;
  }

  add(url: string, { bytes, modifiedAtMs }: FileState): void {
    this.#database.prepare('INSERT OR REPLACE INTO files VALUES (?, ?, ?)').run(url, bytes, modifiedAtMs);
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }
}
