/**
 * A storage engine that all nodes can reach. It has the operations of HDFS, so the real driver runs on it, with its
 * packs and its protocol for changing the owner of a volume.
 */
import type { CallOptions } from '../../../../src/base/async/abort.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import type { HdfsBody, HdfsEntry, HdfsWriteOptions, WebHdfs } from '../../../../src/clients/webhdfs/webhdfs.ts';
import type { Process } from '../process.ts';
import type { World } from '../world.ts';

/** A directory has no content. */
type Inode = { readonly content?: Buffer; modifiedAtMs: number };

const timeoutMs = 30_000;
const freeBytes = 2 ** 40;
/** Every stored block begins with these bytes. */
const blockMagic = 'CSB1';

export class Engine {
  readonly host: string;
  readonly #world: World;
  readonly #inodes = new Map<string, Inode>();
  readonly #owners = new Map<string, Process>();

  constructor(world: World, host: string) {
    this.#world = world;
    this.host = host;
  }

  /** The process that has last taken over the volume in this directory. */
  ownerOf(root: string): Process | undefined {
    return this.#owners.get(root);
  }

  /** The kinds of its messages are `engine.` and the method. A pack without blocks has the kind `engine.tombstones`. */
  connect(process: Process): WebHdfs {
    const call = <T>(method: string, serve: () => T, { signal }: CallOptions = {}) => {
      const failure = () => new CopysetError('not_serving', `${this.host} does not answer (${method})`);
      const request = { callee: this.host, kind: `engine.${method}`, serve: async () => serve(), failure, timeoutMs };
      return this.#world.network.call(process, { ...request, signal });
    };
    const read: WebHdfs['readBytes'] = (path, { from, to }, options) =>
      call('read', () => new Uint8Array(this.#find(path).content?.subarray(from, to) ?? []), options);
    const list = (path: string, options?: CallOptions) => call('list', () => this.#list(path), options);
    return {
      stat: (path, options) => call('stat', () => (this.#inodes.has(path) ? this.#entry(path) : undefined), options),
      list: async function* (path, options) {
        yield await list(path, options);
      },
      read: async function* (path, range, options) {
        yield await read(path, { from: range?.from ?? 0, to: range?.to ?? Number.POSITIVE_INFINITY }, options);
      },
      readBytes: read,
      write: async (path, body, options = {}) => {
        const content = await contentOf(body);
        const hasOnlyTombstones = !path.endsWith('.json') && !content.includes(blockMagic);
        await call(hasOnlyTombstones ? 'tombstones' : 'write', () => this.#write(path, content, options), options);
      },
      rename: (from, to, options) => call('rename', () => this.#rename(from, to, process), options),
      delete: (path, options) => call('delete', () => this.#delete(path), options),
      touch: (path, modifiedAtMs, options) =>
        call('touch', () => void Object.assign(this.#find(path), { modifiedAtMs }), options),
      makeDirectory: (path, options) => call('makeDirectory', () => this.#makeDirectory(path), options),
      summarize: async () => ({ bytes: 0, files: 0, directories: 0, quotaLeftBytes: undefined }),
      freeBytes: async () => freeBytes,
      close: () => undefined,
    };
  }

  #find(path: string): Inode {
    const inode = this.#inodes.get(path);
    if (inode === undefined) throw new CopysetError('not_found', `${path} does not exist in ${this.host}`);
    return inode;
  }

  #entry(path: string): HdfsEntry {
    const { content, modifiedAtMs } = this.#find(path);
    const file = { isDirectory: content === undefined, bytes: content?.byteLength ?? 0, modifiedAtMs };
    const name = path.slice(parentOf(path).length + 1);
    return { ...file, name, id: 0, owner: '', group: '', permission: '644', replication: 1, blockBytes: 0 };
  }

  #list(path: string): HdfsEntry[] {
    this.#find(path);
    const children = this.#tree(path).filter((each) => parentOf(each) === path);
    return children.toSorted().map((child) => this.#entry(child));
  }

  /** A file that is uploaded elsewhere first is renamed into its directory, so that directory must exist. */
  #write(path: string, content: Buffer, { replace = false, temporaryDirectory }: HdfsWriteOptions): void {
    if (temporaryDirectory === undefined) this.#makeDirectory(parentOf(path));
    this.#find(parentOf(path));
    if (!replace && this.#inodes.has(path)) throw new CopysetError('already_exists', `${path} exists`);
    this.#inodes.set(path, { content, modifiedAtMs: this.#world.clock.wallMs() });
  }

  #rename(from: string, to: string, process: Process): void {
    this.#find(from);
    if (this.#inodes.has(to)) throw new CopysetError('already_exists', `${to} exists`);
    for (const path of this.#tree(from)) this.#inodes.set(to + path.slice(from.length), this.#find(path));
    this.#delete(from);
    this.#owners.set(parentOf(to), process);
    this.#world.note(`${process.host} takes over ${this.host}${parentOf(to)}`);
  }

  #delete(path: string): void {
    for (const each of this.#tree(path)) this.#inodes.delete(each);
  }

  #makeDirectory(path: string): void {
    for (let each = path; each !== '' && !this.#inodes.has(each); each = parentOf(each))
      this.#inodes.set(each, { modifiedAtMs: this.#world.clock.wallMs() });
  }

  #tree(path: string): string[] {
    return [...this.#inodes.keys()].filter((each) => each === path || each.startsWith(`${path}/`));
  }
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf('/'));
}

async function contentOf(body: HdfsBody): Promise<Buffer> {
  if (body instanceof Uint8Array) return Buffer.from(body);
  return Buffer.concat('open' in body ? await Array.fromAsync(body.open(), (piece) => Buffer.from(piece)) : body);
}
