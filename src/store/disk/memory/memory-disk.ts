/**
 * A simulated disk that can lose power at any moment. Only what the contract guarantees is certain to survive. Each
 * MemoryDisk object represents one boot of the machine. `powerCut` and `crash` end that boot, so that leftover calls
 * from the old process have no effect, and return a new MemoryDisk for the next boot.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes, totalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { heldIfAbortable, openAbortable, runAbortable } from '../calls.ts';
import { assertDirect } from '../direct.ts';
import type { Disk, DiskEntry, DiskFile, DiskLock, DiskSpace, OpenMode, OpenOptions } from '../disk.ts';
import { absolutePath, compareNames, splitNames } from '../path.ts';
import {
  type DirectorySlot,
  type FileInode,
  type FileOperation,
  type Inode,
  NameTree,
  type PowerCutOptions,
} from './file-system.ts';

type MemoryDiskOptions = {
  readonly root?: string;
  readonly capacityBytes?: number;
  /** Whether files can be opened with `direct`. */
  readonly direct?: boolean;
};

const defaultCapacityBytes = 2 ** 40;

export class MemoryDisk implements Disk {
  readonly root: string;
  readonly #tree: NameTree;
  readonly #locks = new Map<Inode, DiskLock>();
  readonly #host: FileHost;
  readonly #direct: boolean;
  #capacityBytes: number;
  #usedBytes = 0;
  #ended = false;

  /** `tree` contains the files from the previous boot. */
  constructor(options: MemoryDiskOptions = {}, tree: NameTree = new NameTree()) {
    this.root = options.root ?? '/memory';
    this.#direct = options.direct ?? false;
    this.#capacityBytes = options.capacityBytes ?? defaultCapacityBytes;
    this.#tree = tree;
    this.#host = {
      run: (start, callOptions) => runAbortable(() => this.#run(start), callOptions),
      freeBytes: () => this.#freeBytes(),
      addUsedBytes: (bytes) => {
        this.#usedBytes += bytes;
      },
      release: (inode) => this.#release(inode),
    };
    this.#countUsers();
  }

  /**
   * Simulates a power cut. `random` decides whether each unsynced write survives, is lost or is torn, and which
   * unsynced directory changes survive.
   */
  powerCut(random: Random, options: PowerCutOptions = {}): MemoryDisk {
    this.#tree.cutPower(random);
    for (const file of new Set(this.#tree.files())) file.cutPower(random, options);
    return this.#nextBoot();
  }

  /** Simulates a killed process. All written data survives, even if unsynced, but open files and locks are gone. */
  crash(): MemoryDisk {
    return this.#nextBoot();
  }

  /** Changes the capacity immediately. The new capacity may be less than the used space. */
  setCapacity(bytes: number): void {
    this.#capacityBytes = bytes;
  }

  /** Overwrites bytes of a file, synced or not, as a failing medium does. */
  corrupt(path: string, position: number, bytes: Uint8Array): void {
    const inode = this.#tree.find(path);
    if (inode?.kind !== 'file') throw new CopysetError('disk.not_found', `${path}: no such file`);
    const before = inode.length;
    inode.corrupt(position, bytes);
    this.#usedBytes += inode.length - before;
  }

  open(path: string, mode: OpenMode, options: OpenOptions = {}): Promise<DiskFile> {
    const { direct = false } = options;
    return openAbortable(() => this.#run(() => checked(path, () => this.#open(path, mode, direct))), options);
  }

  stat(path: string, options?: CallOptions): Promise<DiskEntry | undefined> {
    return this.#call(path, () => this.#entryOf(this.#tree.find(path)), options);
  }

  list(path: string, options?: CallOptions): Promise<string[]> {
    return this.#call(path, () => [...this.#tree.directory(path).names.keys()].sort(compareNames), options);
  }

  makeDirectory(path: string, options?: CallOptions): Promise<void> {
    return this.#call(path, () => this.#makeDirectory(path), options);
  }

  rename(from: string, to: string, options?: CallOptions): Promise<void> {
    return this.#call(from, () => this.#rename(from, to), options);
  }

  remove(path: string, options?: CallOptions): Promise<void> {
    return this.#call(path, () => this.#remove(path), options);
  }

  syncDirectory(path: string, options?: CallOptions): Promise<void> {
    return this.#host.run(() => {
      absolutePath('', path); // throws if it is invalid
      return this.#tree.startSync(this.#tree.directory(path));
    }, options);
  }

  space(options?: CallOptions): Promise<DiskSpace> {
    return this.#call('', () => ({ totalBytes: this.#capacityBytes, freeBytes: this.#freeBytes() }), options);
  }

  lock(path: string): Promise<DiskLock> {
    return this.#call(path, () => this.#lock(path));
  }

  /** Checks the path now but does the work in a later microtask, so that a missing `await` shows up in tests. */
  #call<T>(path: string, work: () => T, options?: CallOptions): Promise<T> {
    return this.#host.run(() => checked(path, work), options);
  }

  async #run<T>(start: () => () => T): Promise<T> {
    this.#assertNotEnded();
    const finish = start();
    await Promise.resolve();
    this.#assertNotEnded();
    return finish();
  }

  #assertNotEnded(): void {
    if (this.#ended) throw new CopysetError('closed', `${this.root}: this boot of the simulated disk has ended`);
  }

  #nextBoot(): MemoryDisk {
    this.#ended = true;
    const { root } = this;
    return new MemoryDisk({ root, capacityBytes: this.#capacityBytes, direct: this.#direct }, this.#tree);
  }

  #countUsers(): void {
    const files = this.#tree.files();
    for (const file of files) file.users = 0;
    for (const file of files) file.users++;
    for (const file of new Set(files)) this.#usedBytes += file.length;
  }

  #freeBytes(): number {
    return Math.max(this.#capacityBytes - this.#usedBytes, 0);
  }

  /** Drops one reference (a name or an open file) to the inode. Dropping the last reference frees the file's space. */
  #release(inode: FileInode): void {
    inode.users--;
    if (inode.users === 0) this.#usedBytes -= inode.length;
  }

  #open(path: string, mode: OpenMode, direct: boolean): DiskFile {
    if (direct && !this.#direct) throw new CopysetError('unsupported', `${this.root} does not support direct I/O`);
    const inode = this.#fileFor(path, mode);
    inode.users++;
    return new MemoryFile(this.#host, inode, { path, writable: mode !== 'read', direct });
  }

  #fileFor(path: string, mode: OpenMode): FileInode {
    const slot = this.#tree.slot(path);
    const { inode } = slot;
    if (inode !== undefined && mode === 'create-new') throw new CopysetError('disk.exists', `${path} already exists`);
    if (inode?.kind === 'directory') throw new CopysetError('disk.io', `${path} is a directory`);
    if (inode === undefined && (mode === 'read' || mode === 'write')) throw notFound(path);
    return inode ?? this.#createFile(slot);
  }

  #createFile({ directory, name }: DirectorySlot): FileInode {
    const inode = this.#tree.newFile();
    inode.users++;
    this.#tree.change({ directory, name, inode });
    return inode;
  }

  #entryOf(inode: Inode | undefined): DiskEntry | undefined {
    if (inode === undefined) return undefined;
    const bytes = inode.kind === 'file' ? inode.length : 0;
    return { kind: inode.kind, bytes, identity: `${this.root}:${inode.number}` };
  }

  #makeDirectory(path: string): void {
    let directory = this.#tree.root;
    for (const name of splitNames(path)) {
      const inode = directory.names.get(name) ?? this.#tree.newDirectory();
      if (inode.kind === 'file') throw new CopysetError('disk.exists', `${path}: ${name} is a file`);
      if (!directory.names.has(name)) this.#tree.change({ directory, name, inode });
      directory = inode;
    }
  }

  #rename(from: string, to: string): void {
    absolutePath('', to); // throws if it is invalid
    const source = this.#tree.slot(from);
    const target = this.#tree.slot(to);
    if (source.inode === undefined) throw notFound(from);
    if (source.inode === target.inode) return;
    if (`${to}/`.startsWith(`${from}/`) || !canReplace(target.inode, source.inode)) {
      throw new CopysetError('disk.io', `cannot rename ${from} to ${to}`);
    }
    this.#tree.change({ ...target, inode: source.inode }, { ...source, inode: undefined });
    if (target.inode?.kind === 'file') this.#release(target.inode);
  }

  #remove(path: string): void {
    const inode = this.#tree.find(path);
    if (inode === undefined) return;
    if (!isFileOrEmpty(inode)) throw new CopysetError('disk.io', `${path} is not empty`);
    this.#tree.change({ ...this.#tree.slot(path), inode: undefined });
    if (inode.kind === 'file') this.#release(inode);
  }

  #lock(path: string): DiskLock {
    const inode = this.#fileFor(path, 'create');
    if (this.#locks.has(inode)) throw new CopysetError('volume.locked', `${path} is locked`);
    const lock = {
      release: async () => {
        if (this.#locks.get(inode) === lock) this.#locks.delete(inode);
      },
    };
    this.#locks.set(inode, lock);
    return lock;
  }
}

function checked<T>(path: string, work: () => T): () => T {
  absolutePath('', path); // throws if it is invalid
  return work;
}

function notFound(path: string): CopysetError {
  return new CopysetError('disk.not_found', `${path} does not exist`);
}

function isFileOrEmpty(inode: Inode): boolean {
  return inode.kind === 'file' || inode.names.size === 0;
}

/** A file can replace a file, and a directory can replace an empty directory. */
function canReplace(target: Inode | undefined, source: Inode): boolean {
  return target === undefined || (target.kind === source.kind && isFileOrEmpty(target));
}

/** The operations of the disk that an open file calls. */
type FileHost = {
  /** Calls `start` now and the function it returns in a later microtask, unless the boot has ended by then. */
  run<T>(start: () => () => T, options?: CallOptions): Promise<T>;
  freeBytes(): number;
  /** Records that a file grew, or that it shrank if `bytes` is negative. */
  addUsedBytes(bytes: number): void;
  release(inode: FileInode): void;
};

type MemoryFileOpen = { readonly path: string; readonly writable: boolean; readonly direct: boolean };

class MemoryFile implements DiskFile {
  readonly #host: FileHost;
  readonly #inode: FileInode;
  readonly #path: string;
  readonly #writable: boolean;
  readonly #direct: boolean;
  #closed = false;

  constructor(host: FileHost, inode: FileInode, open: MemoryFileOpen) {
    this.#host = host;
    this.#inode = inode;
    this.#path = open.path;
    this.#writable = open.writable;
    this.#direct = open.direct;
  }

  read(into: Uint8Array, position: number, options?: CallOptions): Promise<number> {
    const read = () => this.#call(() => () => this.#read(into, position));
    return runAbortable(heldIfAbortable([into], read, options), options);
  }

  write(pieces: readonly Uint8Array[], position: number, options?: CallOptions): Promise<void> {
    const write = () => this.#call(() => () => this.#write(pieces, position));
    return runAbortable(heldIfAbortable(pieces, write, options), options);
  }

  sync(options?: CallOptions): Promise<void> {
    return this.#call(() => this.#inode.startSync(), options);
  }

  truncate(bytes: number, options?: CallOptions): Promise<void> {
    return this.#call(() => () => this.#truncate(bytes), options);
  }

  size(options?: CallOptions): Promise<number> {
    return this.#call(() => () => this.#inode.length, options);
  }

  /** Closes the file after the calls that are already in progress have finished. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await Promise.resolve();
    this.#host.release(this.#inode);
  }

  async #call<T>(start: () => () => T, options?: CallOptions): Promise<T> {
    return this.#host.run(() => {
      if (this.#closed) throw new CopysetError('closed', `${this.#path} is closed`);
      return start();
    }, options);
  }

  #read(into: Uint8Array, position: number): number {
    if (this.#direct) assertDirect([into], position);
    return this.#inode.read(into, position);
  }

  #write(pieces: readonly Uint8Array[], position: number): void {
    this.#assertWritable();
    if (this.#direct) assertDirect(pieces, position);
    const wanted = totalBytes(pieces);
    const bytes = concatBytes(...pieces).subarray(0, Math.max(this.#maxBytes() - position, 0));
    if (bytes.byteLength > 0) this.#apply({ kind: 'write', position, bytes });
    if (bytes.byteLength < wanted) throw this.#full();
  }

  #truncate(length: number): void {
    this.#assertWritable();
    if (length > this.#maxBytes()) throw this.#full();
    this.#apply({ kind: 'truncate', length });
  }

  #apply(operation: FileOperation): void {
    const before = this.#inode.length;
    this.#inode.apply(operation);
    this.#host.addUsedBytes(this.#inode.length - before);
  }

  /** The length to which the file can grow. */
  #maxBytes(): number {
    return this.#inode.length + this.#host.freeBytes();
  }

  #full(): CopysetError {
    return new CopysetError('disk.full', `${this.#path}: no space left`);
  }

  #assertWritable(): void {
    if (!this.#writable) throw new CopysetError('disk.io', `${this.#path} is open for reading only`);
  }
}
