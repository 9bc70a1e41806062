/** Open files. They belong to a process, and are closed when it ends. */
import { basename, dirname } from 'node:path';
import { current } from '../scheduler.ts';
import { MemoryContent } from './content.ts';
import { directoryAt, find } from './disk.ts';
import { SystemError } from './errors.ts';
import { Directory, File, type Inode } from './inodes.ts';
import { realFs } from './real.ts';

const { O_APPEND, O_CREAT, O_DIRECTORY, O_EXCL, O_RDWR, O_TRUNC, O_WRONLY } = realFs.constants;
/** This is the bit of Linux's O_TMPFILE. */
const unnamedFlag = 0o20000000;
export const umask = 0o022;

/** Lower numbers belong to real files. */
export const firstDescriptor = 10_000_000;
let nextDescriptor = firstDescriptor;
export const descriptors = new Map<number, Descriptor>();

export class Descriptor {
  readonly number = nextDescriptor++;
  readonly inode: Inode;
  readonly #owner = current();
  readonly #flags: number;
  #offset = 0;

  constructor(path: string, flags: string | number, permissions: number) {
    this.#flags = typeof flags === 'number' ? flags : parseFlags(flags);
    this.inode = openInode(path, this.#flags, permissions & ~umask);
    if (this.#flags & O_TRUNC) this.truncate(0);
    if (this.inode instanceof File) this.inode.descriptors += 1;
    descriptors.set(this.number, this);
    this.#owner.resources.add(this);
  }

  get file(): File {
    if (!(this.inode instanceof File)) throw new SystemError('EISDIR');
    return this.inode;
  }

  read(into: Uint8Array, position?: number): number {
    if (this.#flags & O_WRONLY) throw new SystemError('EBADF');
    this.file.disk.check('read');
    const length = this.file.content.read(into, position ?? this.#offset);
    if (position === undefined) this.#offset += length;
    return length;
  }

  /** Writes as much as fits on the disk. */
  write(bytes: Uint8Array, position?: number): number {
    const file = this.#forWriting();
    const start = this.#flags & O_APPEND ? file.content.size : (position ?? this.#offset);
    if (bytes.byteLength === 0) return 0;
    file.disk.requireSpace(file.maxSize - start);
    const part = bytes.subarray(0, file.maxSize - start);
    file.content.write(part, start);
    file.account();
    if (position === undefined) this.#offset = start + part.byteLength;
    return part.byteLength;
  }

  truncate(size: number): void {
    this.#forWriting().content.truncate(size);
    this.file.account();
  }

  /** Returns the function that completes the sync. */
  beginSync(): () => void {
    const { inode } = this;
    const complete = inode.beginSync();
    return () => {
      if (!inode.disk.refuses('sync')) return complete();
      if (inode instanceof File && inode.content instanceof MemoryContent) inode.content.failSync();
      throw new SystemError('EIO');
    };
  }

  release(): void {
    this.#owner.resources.delete(this);
    if (!descriptors.delete(this.number) || !(this.inode instanceof File)) return;
    this.inode.descriptors -= 1;
    this.inode.account();
  }

  #forWriting(): File {
    if ((this.#flags & (O_WRONLY | O_RDWR)) === 0) throw new SystemError('EBADF');
    this.file.disk.check('write');
    this.file.modifiedMs = Date.now();
    return this.file;
  }
}

export function descriptorOf(number: number): Descriptor {
  const descriptor = descriptors.get(number);
  if (descriptor === undefined) throw new SystemError('EBADF');
  return descriptor;
}

function parseFlags(text: string): number {
  if (text.startsWith('r')) return text.includes('+') ? O_RDWR : 0;
  const access = text.includes('+') ? O_RDWR : O_WRONLY;
  return access | O_CREAT | (text.includes('a') ? O_APPEND : O_TRUNC) | (text.includes('x') ? O_EXCL : 0);
}

function openInode(path: string, flags: number, permissions: number): Inode {
  if (flags & unnamedFlag) return new File(directoryAt(path).disk, permissions);
  const found = flags & O_DIRECTORY ? directoryAt(path) : find(path);
  if (found !== undefined && flags & O_EXCL) throw new SystemError('EEXIST');
  if (found instanceof Directory && flags & (O_WRONLY | O_RDWR)) throw new SystemError('EISDIR');
  if (found !== undefined) return found;
  if ((flags & O_CREAT) === 0) throw new SystemError('ENOENT');
  const parent = writableParent(path);
  const file = new File(parent.disk, permissions);
  parent.set(basename(path), file);
  return file;
}

export function writableParent(path: string): Directory {
  const parent = directoryAt(dirname(path));
  parent.disk.check('write');
  return parent;
}
