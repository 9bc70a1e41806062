/**
 * Remembers what imports have copied, so that a later one can tell a change at the source from one in the target. The
 * record is an object in the target, so every machine and user finds it. docs/formats/imports.md has its format.
 */
import { hash } from 'node:crypto';
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { checksumOf } from '../../../clients/transfer/checksums.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import type { Origin } from '../../../clients/transfer/source.ts';
import { foldersAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { prefixBelow, printS3Location } from '../../common/s3-location.ts';

export const recordName = '.copyset/imported';

const header = Buffer.from('CSIMPORT\0\0\0\x01');
const rowBytes = 12;
/** The imports of all folders of a bucket share one record, and may end together. */
const maxAttempts = 32;
/** With this entry, a setting that has no entry was absent. Otherwise somebody may have removed it after an import. */
const beganEmpty = 'began empty';

/** A record describes its own bucket, so no import copies or deletes one. */
export function isImportRecord(key: string): boolean {
  return `/${key}`.endsWith(`/${recordName}`);
}

/** Names the entry of a version that was copied to this path. Its value stands for the tags that were copied. */
export function versionEntry({ key }: S3Path, origin: Origin): string {
  return `version ${origin} ${key}`;
}

export class ImportRecord implements Disposable {
  /** Without a path, SQLite keeps a few megabytes in memory, and the rest in a file that ends with the process. */
  readonly #database = new DatabaseSync('');
  readonly #select: StatementSync;
  readonly #change: StatementSync;
  readonly #client: S3Client;
  readonly #ownPath: S3Path;
  /**
   * A new record lies as far out as the key allows. There it covers later imports of other folders, and does not become
   * a file of an imported checkpoint or table.
   */
  #path: S3Path;
  #etag: string | undefined;
  #hasChanges = false;
  #isDenied = false;

  private constructor(client: S3Client, { bucket, key }: S3Path) {
    this.#client = client;
    this.#ownPath = { bucket, key: prefixBelow(key) + recordName };
    this.#path = this.#ownPath;
    // A row without a value stands for an entry that this import has removed.
    this.#database.exec('CREATE TABLE entries (name INTEGER PRIMARY KEY, value INTEGER, isChanged INTEGER); BEGIN');
    this.#select = this.#database.prepare('SELECT value FROM entries WHERE name = ?');
    this.#change = this.#database.prepare('REPLACE INTO entries VALUES (?, ?, 1)', { readBigInts: true });
  }

  /** `to` is the target's bucket and prefix. Rejects with `conflict` if the record is damaged. */
  static async open(client: S3Client, to: S3Path, { exists }: { readonly exists: boolean }): Promise<ImportRecord> {
    using stack = new DisposableStack();
    const record = stack.use(new ImportRecord(client, to));
    for (const path of exists ? record.#places().reverse() : []) {
      const isFound = await record.#load(path).catch((error: unknown) => {
        record.#isDenied ||= path.key === record.#ownPath.key;
        return unlessDenied(error);
      });
      if (isFound !== undefined) record.#path = path;
      if (isFound || record.#isDenied) break;
    }
    const isEmpty = async () => !exists || (await firstObject(client, { ...to, key: '' })) === undefined;
    const mayListAll = !exists || (record.#path.key === recordName && !record.#isDenied);
    // A key may be allowed to list the record, and not the whole bucket.
    if (mayListAll && (await isEmpty().catch(unlessDenied))) record.#change.run(nameOf(beganEmpty), 0);
    stack.move();
    return record;
  }

  /** The URL of the record, if the key may not read or write it. */
  get deniedUrl(): string | undefined {
    return this.#isDenied ? printS3Location(this.#ownPath) : undefined;
  }

  has(name: string): boolean {
    return this.#valueOf(name) !== undefined;
  }

  is(name: string, text: string): boolean {
    return this.#valueOf(name) === digestOf(text);
  }

  /** Whether a setting of the target is as an import has left it. The text of an absent setting is empty. */
  isAsLeft(name: string, text: string): boolean {
    return this.has(name) ? this.is(name, text) : text === '' && this.has(beganEmpty);
  }

  set(name: string, text: string): void {
    if (this.is(name, text)) return;
    this.#change.run(nameOf(name), digestOf(text));
    this.#hasChanges = true;
  }

  forget(name: string): void {
    if (!this.has(name)) return;
    this.#change.run(nameOf(name), null);
    this.#hasChanges = true;
  }

  /** Stores the changes. It keeps those that another import has stored meanwhile. A denial shows in `deniedUrl`. */
  async save(): Promise<void> {
    for (let attempt = 1; this.#hasChanges && !this.#isDenied; attempt++) {
      try {
        await this.#write();
      } catch (error) {
        if (isDenied(error)) {
          const next = this.#places().find(({ key }) => key.length > this.#path.key.length);
          this.#isDenied = next === undefined;
          this.#path = next ?? this.#path;
          this.#etag = undefined;
        } else if (attempt < maxAttempts && isCopysetError(error, 'precondition_failed', 'not_found')) {
          this.#etag = undefined;
          await this.#load(this.#path);
        } else throw error;
      }
    }
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }

  /** Where a record would cover the target, from the root inward. */
  #places(): S3Path[] {
    const { bucket, key } = this.#ownPath;
    return foldersAround(key)
      .slice(0, -1)
      .map((folder) => ({ bucket, key: folder + recordName }));
  }

  #valueOf(name: string): unknown {
    return this.#select.get(nameOf(name))?.value ?? undefined;
  }

  async #load(path: S3Path): Promise<boolean> {
    // A key for one prefix gets the same answer to a GET whether the object is missing or forbidden.
    const found = await firstObject(this.#client, path);
    if (found?.key !== path.key) return false;
    const { info, chunks } = await this.#client.get(path);
    const content = Buffer.concat(await Array.fromAsync(chunks));
    if (!content.subarray(0, rowBytes).equals(header) || content.byteLength % rowBytes !== 0) {
      const hint = 'if you delete it, the next import brings back the objects that were deleted in the target';
      throw new CopysetError('conflict', `${printS3Location(path)} is not the record of an import`, {
        details: { hint },
      });
    }
    this.#database.exec('DELETE FROM entries WHERE NOT isChanged');
    const insert = this.#database.prepare('INSERT OR IGNORE INTO entries VALUES (?, ?, 0)', { readBigInts: true });
    for (let at = rowBytes; at < content.byteLength; at += rowBytes)
      insert.run(content.readBigInt64BE(at), content.readInt32BE(at + 8));
    this.#etag = info.etag;
    return true;
  }

  async #write(): Promise<void> {
    const count = Number(this.#database.prepare('SELECT count(value) AS count FROM entries').get()?.count);
    const content = Buffer.alloc((count + 1) * rowBytes);
    let at = header.copy(content);
    const rows = this.#database.prepare('SELECT * FROM entries WHERE value NOT NULL', { readBigInts: true });
    for (const { name, value } of rows.iterate())
      at = content.writeInt32BE(Number(value), content.writeBigInt64BE(name as bigint, at));
    const condition = this.#etag === undefined ? { ifNoneMatch: '*' as const } : { ifMatch: this.#etag };
    // A bucket with a default retention demands a digest.
    const checksum = await checksumOf('sha256', [content]);
    this.#etag = await this.#client.put(this.#path, content, { ...condition, checksum });
    this.#hasChanges = false;
    await this.#deleteOldVersions().catch(throwIfBug);
  }

  /** Old versions only take space, so it does no harm if a lock or a policy keeps them. */
  async #deleteOldVersions(): Promise<void> {
    const { bucket, key } = this.#path;
    for await (const { objects } of this.#client.listVersions(bucket, { prefix: key })) {
      for (const { versionId } of objects.filter((each) => each.key === key).slice(1))
        await this.#client.delete(this.#path, { versionId });
      return;
    }
  }
}

function nameOf(name: string): bigint {
  return hash('sha256', name, 'buffer').readBigInt64BE();
}

function digestOf(text: string): number {
  return hash('sha256', text, 'buffer').readInt32BE();
}
