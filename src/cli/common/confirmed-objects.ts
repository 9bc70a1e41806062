/** Remembers the objects that a preview has counted, so that a command deletes no others. */
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import type { S3ListedObject } from '../../clients/s3/client.ts';

export type ListedTarget = S3ListedObject & { readonly versionId?: string };

export class ConfirmedObjects implements Disposable {
  /** Without a path, SQLite keeps a few megabytes in memory, and the rest in a file that ends with the process. */
  readonly #database = new DatabaseSync('');
  readonly #insert: StatementSync;
  readonly #select: StatementSync;

  constructor() {
    this.#database.exec('CREATE TABLE objects (name TEXT PRIMARY KEY) WITHOUT ROWID; BEGIN');
    this.#insert = this.#database.prepare('INSERT OR IGNORE INTO objects VALUES (?)');
    this.#select = this.#database.prepare('SELECT 1 FROM objects WHERE name = ?');
  }

  addValue(value: unknown): void {
    this.#insert.run(JSON.stringify(value));
  }

  readonly hasValue = (value: unknown): boolean => this.#select.get(JSON.stringify(value)) !== undefined;

  add(objects: readonly ListedTarget[]): void {
    for (const object of objects) this.addValue(identityOf(object));
  }

  /** Returns the objects that were added and have not been written again. */
  among(objects: readonly ListedTarget[]): ListedTarget[] {
    return objects.filter((object) => this.hasValue(identityOf(object)));
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }
}

function identityOf({ key, versionId, etag, modifiedAtMs }: ListedTarget) {
  return [key, versionId, etag, modifiedAtMs];
}
