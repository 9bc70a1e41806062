/** Disks, their faults, and the tree in which they are mounted. All machines see the same tree. */
import type { VirtualMachine } from '../machine.ts';
import { random } from '../random.ts';
import { after, current, tester } from '../scheduler.ts';
import { SystemError } from './errors.ts';
import { addLinks, Directory, File, type Inode, inodesFrom } from './inodes.ts';

type Access = 'read' | 'write' | 'sync';

let lastDevice = 0;

export class VirtualDisk {
  readonly device = ++lastDevice;
  readonly root: Directory = new Directory(this, 0o755);
  readonly totalBytes: number;
  usedBytes = 0;
  hasFailed = false;
  isHung = false;
  /** The number of calls that a fault has refused or held up. */
  disturbedCalls = 0;
  #fillerBytes = 0;
  delayMs = 0;
  #errorRates: Partial<Record<Access, number>> = {};
  readonly #hungCalls: (() => void)[] = [];

  constructor(sizeMiB: number) {
    this.totalBytes = sizeMiB * 2 ** 20;
  }

  get freeBytes(): number {
    return Math.max(0, this.totalBytes - this.usedBytes - this.#fillerBytes);
  }

  /** From now on, every call fails. */
  fail(): void {
    this.hasFailed = true;
    this.setHung(false);
  }

  /** Another program takes all free space, or returns it. Space that is freed in between can be used. */
  setFull(isFull: boolean): void {
    this.#fillerBytes = isFull ? this.#fillerBytes + this.freeBytes : 0;
  }

  /** Holds back all asynchronous calls. Synchronous ones, such as those of SQLite, cannot wait in a simulation. */
  setHung(isHung: boolean): void {
    this.isHung = isHung;
    if (!isHung) for (const resume of this.#hungCalls.splice(0)) resume();
  }

  /** Adds about this much time to each asynchronous call. */
  setDelay(ms: number): void {
    this.delayMs = ms;
  }

  /** Sets the share of the calls of each kind that fail with EIO. */
  setErrors(rates: Partial<Record<Access, number>>): void {
    this.#errorRates = rates;
  }

  /** Makes everything durable, like sync(1). */
  sync(): void {
    for (const inode of inodesFrom(this.root)) inode.beginSync()();
  }

  /**
   * Loses the data and the names that were not synced: all of them, or a random part. Often the names survive without
   * the data, as they do on ext4. The programs that use the disk must have been killed.
   */
  losePower(top = this.root): void {
    const choose = (shares: readonly number[]) => shares[Math.floor(random() * shares.length)] ?? 0;
    const [ofNames, ofData] = [choose([0, 0, 0.5, 1]), choose([0, 0, 0.5, 0.95])];
    for (const inode of inodesFrom(top)) {
      addLinks(inode, -inode.links);
      if (inode instanceof Directory) inode.losePower(ofNames);
    }
    for (const inode of inodesFrom(top)) {
      if (inode instanceof Directory) inode.revert();
      else inode.losePower(ofData);
      addLinks(inode, 1);
    }
  }

  /** Decides whether a call fails with EIO. The test itself can still look at a disk that has errors or hangs. */
  refuses(access: Access): boolean {
    const rate = this.#errorRates[access];
    const isRefused = this.hasFailed || (rate !== undefined && current() !== tester && random() < rate);
    if (isRefused) this.disturbedCalls += 1;
    return isRefused;
  }

  check(access: Access): void {
    if (this.refuses(access)) throw new SystemError('EIO');
  }

  requireSpace(freeBytes = this.freeBytes): void {
    if (freeBytes > 0) return;
    this.disturbedCalls += 1;
    throw new SystemError('ENOSPC');
  }

  /** Runs an asynchronous call of the current process. A few calls take much longer, so that others overtake them. */
  schedule(usualMs: number, act: () => void): void {
    const owner = current();
    if (owner === tester) return void after(usualMs, act);
    if (this.delayMs > 0 || this.isHung) this.disturbedCalls += 1;
    const attempt = () => {
      if (this.isHung) this.#hungCalls.push(() => after(usualMs * random(), attempt, owner));
      else act();
    };
    const ms = this.delayMs + (random() < 0.01 ? 20 * usualMs : usualMs);
    after(ms * (0.5 + random()), attempt, owner);
  }
}

/** The disks by their mount points. */
export const mounts = new Map<string, VirtualDisk>();

/** The root disk is created on first use, because the clock is not yet virtual while this module loads. */
export function rootDisk(): VirtualDisk {
  const disk = mounts.get('/') ?? new VirtualDisk(100_000);
  mounts.set('/', disk);
  return disk;
}

/** Mounts an empty disk. A former disk at this path fails, also for the programs that have files open on it. */
export function mountDisk(path: string, sizeMiB: number): VirtualDisk {
  const point = mountPoint(path);
  point.mounted?.fail();
  point.mounted = new VirtualDisk(sizeMiB);
  mounts.set(path, point.mounted);
  return point.mounted;
}

/**
 * Shows one machine an empty folder in place of this one, as if a mount were missing. Returns a function that undoes
 * this.
 */
export function coverFolder(path: string, machine: VirtualMachine): () => void {
  const { covers } = mountPoint(path);
  covers.set(machine, new VirtualDisk(1024).root);
  return () => void covers.delete(machine);
}

function mountPoint(path: string): Directory {
  let point = rootDisk().root;
  for (const name of path.split('/').filter(Boolean)) {
    const parent = point.mounted?.root ?? point;
    if (!parent.entries.has(name)) parent.set(name, new Directory(parent.disk, 0o755));
    const child = parent.entries.get(name);
    if (!(child instanceof Directory)) throw new SystemError('ENOTDIR');
    point = child;
  }
  return point;
}

/** Follows an absolute path as far as it exists, and returns the names that are left. */
export function walk(path: string): { readonly inode: Inode; readonly missing: readonly string[] } {
  const names = path === '/' ? [] : path.slice(1).split('/');
  let inode: Inode = rootDisk().root;
  for (const [depth, name] of names.entries()) {
    const child: Inode | undefined = inode instanceof Directory ? inode.entries.get(name) : undefined;
    if (child === undefined) return { inode, missing: names.slice(depth) };
    inode = child instanceof Directory ? visibleAt(child) : child;
  }
  return { inode, missing: [] };
}

function visibleAt(directory: Directory): Directory {
  const cover = directory.covers.size > 0 ? directory.covers.get(current().machine) : undefined;
  return cover ?? directory.mounted?.root ?? directory;
}

/** Returns the disk on which an absolute path is, or would be created. */
export function diskAt(path: string): VirtualDisk {
  return walk(path).inode.disk;
}

export function find(path: string): Inode | undefined {
  const { inode, missing } = walk(path);
  if (inode.disk.hasFailed) throw new SystemError('EIO');
  if (missing[0] === undefined) return inode;
  if (inode instanceof File) throw new SystemError('ENOTDIR');
  if (Buffer.byteLength(missing[0]) > 255) throw new SystemError('ENAMETOOLONG');
  return undefined;
}

export function inodeAt(path: string): Inode {
  const inode = find(path);
  if (inode === undefined) throw new SystemError('ENOENT');
  return inode;
}

export function directoryAt(path: string): Directory {
  const inode = inodeAt(path);
  if (!(inode instanceof Directory)) throw new SystemError('ENOTDIR');
  return inode;
}
