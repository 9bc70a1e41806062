/** Serves a GET of an unencrypted object. Its data can be sent directly from the files of the volumes. */
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import { haveSameBlocks, type VersionRecord, versionCodec } from '../catalog/records/version.ts';
import { readRecord } from '../catalog/stored.ts';
import { paceDownload } from './content/pace-download.ts';
import { readContent, readPieces, readWhole } from './content/read-content.ts';
import type { ObjectContext } from './context.ts';
import type { ObjectInfo, ObjectPath, ObjectReader, Piece } from './store.ts';

type ReaderOptions = CallOptions &
  Pick<ObjectReader, 'info' | 'range'> & { readonly record: VersionRecord; readonly recordKey?: Uint8Array };

export class ContentReader implements ObjectReader {
  readonly info: ObjectInfo;
  readonly range: ObjectReader['range'];
  readonly #context: ObjectContext;
  readonly #path: ObjectPath;
  readonly #recordKey: Uint8Array | undefined;
  #record: VersionRecord;
  readonly #signal: AbortSignal | undefined;

  constructor(context: ObjectContext, path: ObjectPath, { info, range, record, recordKey, signal }: ReaderOptions) {
    this.info = info;
    this.range = range;
    this.#context = context;
    this.#path = path;
    this.#record = record;
    this.#recordKey = recordKey;
    this.#signal = signal;
  }

  get buffers(): ObjectReader['buffers'] {
    this.#observe(false);
    return this.#paced(readContent);
  }

  get pieces(): ObjectReader['pieces'] {
    this.#observe(false);
    return this.#paced(readPieces);
  }

  whole(): ReturnType<ObjectReader['whole']> {
    const piece = readWhole(this.#context, this.#record, this.#window, { signal: this.#signal });
    if (piece !== undefined) this.#observe(!(piece instanceof Promise));
    return piece;
  }

  #paced<T extends Piece>(read: (...args: Parameters<typeof readContent>) => AsyncIterable<T>) {
    const readPart = ({ from, to }: ObjectReader['range']) => {
      const window = { from, to, bucket: this.#path.bucket, hasBegun: from > this.range.from };
      return read(this.#context, this.#record, window, { signal: this.#signal });
    };
    return paceDownload(this.#context, this.range, readPart, (error) => this.#findNewBlocks(error));
  }

  /**
   * A version gets other blocks when it is moved or cut at its tensors, and a long download can outlast the old ones.
   * Resolves with true if that has happened, and the download can go on with the new blocks.
   */
  async #findNewBlocks(error: unknown): Promise<boolean> {
    if (this.#recordKey === undefined || !isCopysetError(error, 'block.unavailable')) return false;
    const stored = await readRecord(this.#context.kv, versionCodec, this.#recordKey, { signal: this.#signal });
    const [old, now] = [this.#record, stored?.record];
    if (now?.etag !== old.etag || now.modifiedAtMs !== old.modifiedAtMs || haveSameBlocks(now, old)) return false;
    this.#record = now;
    return true;
  }

  get #window() {
    return { from: this.range.from, to: this.range.to, bucket: this.#path.bucket };
  }

  #observe(isImmediate: boolean): void {
    this.#context.readAhead?.observe(this.#record, this.range, { key: this.#path.key, isImmediate });
  }
}
