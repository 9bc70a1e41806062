/**
 * Stores the small files of a repository. Without them, nothing could be restored and no damage could be named, so each
 * is stored twice, as `NAME.1` and `NAME.2`. A file has these fields:
 *
 *     magic     3 bytes, "CSB"
 *     level     1 byte, the format level
 *     key id    8 bytes
 *     content   compressed with DEFLATE, and then sealed
 */
import { promisify } from 'node:util';
import { deflateRaw, inflateRaw } from 'node:zlib';
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes, equalBytes, totalBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import {
  lowestFormatLevel,
  requireReleasedLevel,
  supportedFormatLevel,
} from '../../../contracts/storage/format-level.ts';
import type { RepositoryFiles } from '../repository-files.ts';
import type { Keys } from './seal.ts';

const magic = utf8('CSB');
const keyIdAt = 4;
const headerBytes = 12;
const suffixes = ['.1', '.2'];

export type Folder = 'repository' | 'snapshots' | 'pending' | 'catalog' | 'retired';

export type Reading = {
  /** Undefined if no copy is intact. */
  readonly content?: Uint8Array;
  /** The format level of the content. */
  readonly level: number;
  /** The copies that are damaged or missing. */
  readonly damaged: string[];
  /** Whether the files were written with another key. */
  readonly isForeign?: boolean;
  /** Whether no copy exists. */
  readonly isMissing?: boolean;
};

type ReadOptions = CallOptions & { readonly checksAll?: boolean };

export class Documents {
  readonly #files: RepositoryFiles;
  readonly #keys: Keys;
  readonly #header: Uint8Array;

  constructor(files: RepositoryFiles, keys: Keys) {
    this.#files = files;
    this.#keys = keys;
    this.#header = concatBytes(magic, Uint8Array.of(lowestFormatLevel), keys.id);
  }

  /** `name` includes the folder, and must be new. Resolves with the number of bytes that were written. */
  async write(name: string, content: Uint8Array, options: CallOptions): Promise<number> {
    const compressed = await promisify(deflateRaw)(content, { level: 1 });
    const pieces = [this.#header, ...this.#keys.of(name).seal(compressed, 0, this.#header)];
    for (const suffix of suffixes) await this.#files.put(name + suffix, pieces, options);
    return suffixes.length * totalBytes(pieces);
  }

  /** Reads the second copy only if the first is damaged, or with `checksAll`. Rejects if a read error hides it. */
  async read(name: string, options: ReadOptions): Promise<Reading> {
    const reading = await this.#readCompressed(name, options);
    if (reading.content === undefined) return reading;
    const content = await promisify(inflateRaw)(reading.content);
    return { ...reading, content: new Uint8Array(content.buffer, content.byteOffset, content.byteLength) };
  }

  /** Whether `read` would find the content. Checking the seal is enough, so nothing is decompressed. */
  async isIntact(name: string, options: CallOptions): Promise<boolean> {
    return (await this.#readCompressed(name, options)).content !== undefined;
  }

  async #readCompressed(name: string, { checksAll, ...options }: ReadOptions): Promise<Reading> {
    let compressed: Uint8Array | undefined;
    let level = lowestFormatLevel;
    const damaged: string[] = [];
    const headers: Uint8Array[] = [];
    const errors: unknown[] = [];
    for (const suffix of suffixes) {
      const file = await this.#get(name + suffix, errors, options);
      const opened = file && this.#open(name, file);
      compressed ??= opened;
      if (opened === undefined) damaged.push(name + suffix);
      else level = file?.[magic.byteLength] ?? level;
      if (file !== undefined) headers.push(file.subarray(0, headerBytes));
      if (compressed !== undefined && checksAll !== true) break;
    }
    if (compressed === undefined && errors.length > 0) throw errors[0];
    if (compressed === undefined)
      return { level, damaged, isForeign: this.#isForeign(name, headers), isMissing: headers.length === 0 };
    return { content: compressed, level, damaged };
  }

  /** A copy that the repository cannot read counts as missing, and its error is added to `errors`. */
  #get(file: string, errors: unknown[], options: CallOptions): Promise<Uint8Array | undefined> {
    return this.#files.get(file, undefined, options).catch((error: unknown) => {
      if (!isCopysetError(error, 'disk.io')) throw error;
      return void errors.push(error);
    });
  }

  /** The header is authenticated, so damage cannot pass for another format level. */
  #open(name: string, file: Uint8Array): Uint8Array | undefined {
    const opened = this.#keys.of(name).open(file.subarray(headerBytes), 0, file.subarray(0, headerBytes));
    if (opened !== undefined) requireReleasedLevel(file[magic.byteLength], `The backup in ${this.#files.url}`);
    return opened;
  }

  #isForeign(name: string, headers: readonly Uint8Array[]): boolean {
    const [first] = headers;
    if (first?.byteLength !== headerBytes || !headers.every((header) => equalBytes(header, first))) return false;
    if (!equalBytes(first.subarray(0, magic.byteLength), magic)) return false;
    if ((first[magic.byteLength] ?? 0) <= supportedFormatLevel)
      return !equalBytes(first.subarray(keyIdAt), this.#keys.id);
    throw new CopysetError('format.unknown_version', `The file ${name} in ${this.#files.url} has a newer format`);
  }

  /** Returns the number of copies of each document in the folder, by its name with the folder. */
  async list(folder: Folder, options: CallOptions): Promise<Map<string, number>> {
    const copies = new Map<string, number>();
    for await (const file of this.#files.list(folder, options)) {
      const name = documentOf(`${folder}/${file.name}`);
      if (name !== undefined) copies.set(name, (copies.get(name) ?? 0) + 1);
    }
    return copies;
  }

  /** Replaces a missing or damaged copy with the other one. */
  async repair(name: string, options: CallOptions): Promise<void> {
    const copies = await Promise.all(suffixes.map((suffix) => this.#get(name + suffix, [], options)));
    const good = copies.find((file) => file !== undefined && this.#open(name, file) !== undefined);
    if (good === undefined) return;
    for (const [at, file] of copies.entries())
      if (file === undefined || !equalBytes(file, good)) await this.#files.put(name + suffixes[at], [good], options);
  }

  async delete(name: string, options: CallOptions): Promise<void> {
    for (const suffix of suffixes) await this.#files.delete(name + suffix, options);
  }
}

/** Returns the name of the document of which the file is a copy, or undefined if it is none. */
export function documentOf(file: string): string | undefined {
  return /^([a-z]+\/[0-9a-f]{32})\.[12]$/.exec(file)?.[1];
}

/** `name` is that of a document, such as `snapshots/ID`. */
export function idOfDocument(name: string): string {
  return name.slice(name.indexOf('/') + 1);
}
