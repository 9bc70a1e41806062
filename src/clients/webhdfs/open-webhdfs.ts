/** The implementation of the WebHDFS client. Its contract is in webhdfs.ts. */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { copyInto, totalBytes } from '../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import type { Random } from '../../base/random.ts';
import { newId } from '../../contracts/storage/ids.ts';
import { readContentSummary, readDirectoryPage, readFileStatus, readFreeBytes } from './documents.ts';
import { isTransient } from './failure.ts';
import { type DataNode, type FailedNodes, type HdfsRequest, Requests } from './requests.ts';
import type {
  HdfsBody,
  HdfsEntry,
  HdfsRange,
  HdfsReadOptions,
  HdfsStreamBody,
  HdfsSummary,
  HdfsWriteOptions,
  WebHdfs,
  WebHdfsOptions,
} from './webhdfs.ts';

/** A failing data node can send one empty response. A second one means that HDFS has no readable copy. */
const maxEmptyResponses = 2;
/** The suffix in the names of files that are still being uploaded. */
const temporarySuffix = '.tmp';

/** A complete file under its temporary name, and the data node that received it. */
type TemporaryFile = { readonly temporary: string; readonly node: DataNode };

export function openWebHdfs(options: WebHdfsOptions): WebHdfs {
  if (options.nameNodes.length === 0) throw new CopysetError('request.invalid', 'HDFS needs at least one name node');
  return new Client(new Requests(options), options.random);
}

class Client implements WebHdfs {
  readonly #requests: Requests;
  readonly #random: Random;

  constructor(requests: Requests, random: Random) {
    this.#requests = requests;
    this.#random = random;
  }

  async stat(path: string, options: CallOptions = {}): Promise<HdfsEntry | undefined> {
    try {
      const found = await this.#requests.ask({ method: 'GET', operation: 'GETFILESTATUS', path }, options);
      return readFileStatus(found);
    } catch (error) {
      if (isCopysetError(error, 'not_found')) return undefined;
      throw error;
    }
  }

  async *list(path: string, options: CallOptions = {}): AsyncGenerator<readonly HdfsEntry[]> {
    const request = { method: 'GET', operation: 'LISTSTATUS_BATCH', path } as const;
    for (let startAfter: string | undefined; ;) {
      const answer = await this.#requests.ask({ ...request, query: { startafter: startAfter } }, options);
      const { entries, isLast } = readDirectoryPage(answer);
      const last = entries.at(-1)?.name;
      if (last !== undefined && last === startAfter) {
        throw new CopysetError('unsupported', `the name node returned the same page of ${path} again`);
      }
      yield entries;
      startAfter = last;
      if (isLast || last === undefined) return;
    }
  }

  async summarize(path: string, options: CallOptions = {}): Promise<HdfsSummary> {
    const answer = await this.#requests.ask({ method: 'GET', operation: 'GETCONTENTSUMMARY', path }, options);
    return readContentSummary(answer);
  }

  async *read(path: string, range: HdfsRange = { from: 0 }, options: CallOptions = {}): AsyncGenerator<Uint8Array> {
    const { from, to } = range;
    const failed: FailedNodes = new Set();
    for (let at = from; at !== to;) {
      const { chunks, first } = await this.#readFrom(path, { from: at, to }, { ...options, failed });
      try {
        for (let next = first; next.done !== true; next = await chunks.next()) {
          at += next.value.byteLength;
          if (at > (to ?? at)) throw new CopysetError('disk.io', `HDFS sent more of ${path} than was asked for`);
          yield next.value;
        }
        return;
      } catch (error) {
        if (!isTransient(error)) throw error;
      } finally {
        await chunks.return();
      }
    }
  }

  async readBytes(
    path: string,
    range: { readonly from: number; readonly to: number },
    { memory, signal }: HdfsReadOptions = {},
  ): Promise<Uint8Array> {
    const size = range.to - range.from;
    const take = () => memory?.take(size) ?? new Uint8Array(size);
    const takeExactly = (bytes: number) => (bytes === size ? take() : undefined);
    const fast = await this.#requests.readBody(openRequest(path, range), { signal, take: takeExactly });
    if (fast !== undefined) return fast;
    const bytes = take();
    let filled = 0;
    try {
      for await (const piece of this.read(path, range, { signal })) {
        if (filled + piece.byteLength <= size) copyInto(bytes, piece, filled);
        filled += piece.byteLength;
      }
      throwIfAborted(signal);
      if (filled !== size) throw new CopysetError('disk.io', `${path} is shorter than it was`);
      return bytes;
    } catch (error) {
      give(bytes);
      throw error;
    }
  }

  /**
   * Starts a read and waits for its first chunk. If HDFS has no intact copy, it accepts the request but sends no data.
   */
  #readFrom(
    path: string,
    { from, to }: HdfsRange,
    { failed, ...options }: CallOptions & { readonly failed: FailedNodes },
  ) {
    const request = openRequest(path, { from, to });
    let emptyResponses = 0;
    return this.#requests.retry(async () => {
      const { chunks } = await this.#requests.transfer(request, failed, options);
      try {
        return { chunks, first: await chunks.next() };
      } catch (cause) {
        emptyResponses += 1;
        if (!isTransient(cause) || emptyResponses < maxEmptyResponses) throw cause;
        throw new CopysetError('disk.io', `HDFS has no readable copy of ${path} at byte ${from}`, { cause });
      }
    }, options);
  }

  async write(path: string, body: HdfsBody, options: HdfsWriteOptions = {}): Promise<void> {
    const stream = streamOf(body);
    const { temporary, node } = await this.#upload(path, stream, options);
    try {
      const uploaded = await this.stat(temporary, options);
      if (uploaded?.bytes !== stream.bytes) {
        throw new CopysetError('conflict', `${temporary} was changed by another process`);
      }
      await this.#commit(temporary, path, uploaded.id, options);
      this.#requests.rememberWritten(path, node);
    } catch (error) {
      this.#remove(temporary);
      throw error;
    }
  }

  /** Uploads to a temporary file. Each attempt uses a new name, because an earlier attempt may still be running. */
  #upload(path: string, body: HdfsStreamBody, options: HdfsWriteOptions): Promise<TemporaryFile> {
    const failed: FailedNodes = new Set();
    const { replication, blockBytes, permission } = options;
    const query = { replication, blocksize: blockBytes, permission, createflag: 'create,sync_block' };
    const { temporaryDirectory = path.slice(0, path.lastIndexOf('/')) } = options;
    const name = path.slice(path.lastIndexOf('/') + 1);
    return this.#requests.retry(async () => {
      const temporary = `${temporaryDirectory}/${name}.${newId(this.#random)}${temporarySuffix}`;
      const request: HdfsRequest = { method: 'PUT', operation: 'CREATE', path: temporary, query };
      try {
        const { chunks, node } = await this.#requests.transfer(request, failed, { ...options, body });
        await Array.fromAsync(chunks);
        return { temporary, node };
      } catch (error) {
        this.#remove(temporary);
        throw error;
      }
    }, options);
  }

  /**
   * Renames the temporary file to `path`. If the temporary file is missing, an earlier attempt may have renamed it
   * already, which the file id confirms.
   */
  async #commit(temporary: string, path: string, id: number, options: HdfsWriteOptions): Promise<void> {
    try {
      await this.rename(temporary, path, options);
    } catch (error) {
      if (!isCopysetError(error, 'not_found') || (await this.stat(path, options))?.id !== id) throw error;
    }
  }

  /** Deletes a temporary file in the background. If that fails, an unused file is left behind, which is harmless. */
  #remove(path: string): void {
    this.delete(path).catch(throwIfBug);
  }

  async rename(
    from: string,
    to: string,
    { replace = false, signal }: CallOptions & { readonly replace?: boolean } = {},
  ): Promise<void> {
    const query = { destination: to, renameoptions: replace ? 'OVERWRITE' : 'NONE' };
    await this.#requests.ask({ method: 'PUT', operation: 'RENAME', path: from, query }, { signal });
  }

  async delete(
    path: string,
    { recursive = false, signal }: CallOptions & { readonly recursive?: boolean } = {},
  ): Promise<void> {
    await this.#requests.ask({ method: 'DELETE', operation: 'DELETE', path, query: { recursive } }, { signal });
  }

  async touch(path: string, modifiedAtMs: number, options: CallOptions = {}): Promise<void> {
    const query = { modificationtime: Math.floor(modifiedAtMs) };
    await this.#requests.ask({ method: 'PUT', operation: 'SETTIMES', path, query }, options);
  }

  async freeBytes(options: CallOptions = {}): Promise<number | undefined> {
    try {
      const answer = await this.#requests.ask({ method: 'GET', operation: 'GETSTATUS', path: '/' }, options);
      return readFreeBytes(answer);
    } catch (error) {
      if (isCopysetError(error, 'request.invalid', 'unsupported')) return undefined;
      throw error;
    }
  }

  async makeDirectory(path: string, options: CallOptions = {}): Promise<void> {
    await this.#requests.ask({ method: 'PUT', operation: 'MKDIRS', path }, options);
  }

  close(): void {
    this.#requests.close();
  }
}

function openRequest(path: string, { from, to }: HdfsRange): HdfsRequest {
  return { method: 'GET', operation: 'OPEN', path, query: { offset: from, length: to && to - from } };
}

function streamOf(body: HdfsBody): HdfsStreamBody {
  if ('open' in body) return body;
  const pieces = body instanceof Uint8Array ? [body] : body;
  return {
    bytes: totalBytes(pieces),
    open: async function* () {
      yield* pieces;
    },
  };
}
