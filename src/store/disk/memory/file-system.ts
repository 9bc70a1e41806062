/**
 * The directories and files of the simulated disk, and the effect of a power cut on them. Directory entries become
 * durable separately from file content. Each directory therefore has two sets of names: the names that running programs
 * see, and the durable names. A power cut applies or drops each unsynced operation at random, with two constraints.
 * Both halves of a rename survive or are lost together, and a change to a name is lost if an earlier change to that
 * name was lost.
 */
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { splitNames, splitPath } from '../path.ts';

class DirectoryInode {
  readonly kind = 'directory';
  readonly number: number;
  readonly names = new Map<string, Inode>();
  readonly durableNames = new Map<string, Inode>();

  constructor(number: number) {
    this.number = number;
  }
}

export type Inode = FileInode | DirectoryInode;

/** A directory entry. `inode` is the file or directory with this name, or undefined if none exists. */
export type DirectorySlot = {
  readonly directory: DirectoryInode;
  readonly name: string;
  readonly inode: Inode | undefined;
};

/** Changes to directory entries that happen atomically. Each slot holds the entry's new inode. */
type NameOperation = readonly DirectorySlot[];

export class NameTree {
  readonly root = new DirectoryInode(1);
  #lastNumber = 1;
  #unsynced: NameOperation[] = [];

  find(path: string): Inode | undefined {
    let inode: Inode | undefined = this.root;
    for (const name of splitNames(path)) inode = inode?.kind === 'directory' ? inode.names.get(name) : undefined;
    return inode;
  }

  directory(path: string): DirectoryInode {
    const inode = this.find(path);
    if (inode?.kind !== 'directory') throw new CopysetError('disk.not_found', `${path} is not a directory`);
    return inode;
  }

  /** Looks up the directory entry for `path`. The parent directory must exist, but `path` itself may be missing. */
  slot(path: string): DirectorySlot {
    const { directory: parent, name } = splitPath(path);
    if (name === '') throw new CopysetError('disk.io', 'this operation is not possible on the root of the disk');
    const directory = this.directory(parent);
    return { directory, name, inode: directory.names.get(name) };
  }

  newFile(): FileInode {
    return new FileInode(++this.#lastNumber);
  }

  newDirectory(): DirectoryInode {
    return new DirectoryInode(++this.#lastNumber);
  }

  change(...operation: NameOperation): void {
    for (const change of operation) setName(change.directory.names, change);
    this.#unsynced.push(operation);
  }

  /**
   * Starts a directory sync and returns a function that completes it. Only the changes that were made to this directory
   * before the sync started become durable.
   */
  startSync(directory: DirectoryInode): () => void {
    // Another sync may replace an operation with its remainder, so the changes are remembered, not the operations.
    const covered = new Set(this.#unsynced.flat());
    return () => {
      this.#unsynced = this.#unsynced
        .map((operation) =>
          operation.some((change) => covered.has(change)) ? makeDurable(directory, operation) : operation,
        )
        .filter((operation) => operation.length > 0);
    };
  }

  cutPower(random: Random): void {
    const lost = new Set<string>();
    for (const operation of this.#unsynced) {
      const keys = operation.map(({ directory, name }) => `${directory.number}/${name}`);
      const kept = random.integer(2) === 0 && !keys.some((key) => lost.has(key));
      if (kept) for (const change of operation) setName(change.directory.durableNames, change);
      else for (const key of keys) lost.add(key);
    }
    this.#unsynced = [];
    restoreNames(this.root);
  }

  /** Lists all files. A file with several names appears once for each name. */
  files(): FileInode[] {
    return [...filesBelow(this.root)];
  }
}

function setName(names: Map<string, Inode>, { name, inode }: DirectorySlot): void {
  if (inode === undefined) names.delete(name);
  else names.set(name, inode);
}

/** Makes the operation's changes to this directory durable, and returns its changes to other directories. */
function makeDurable(directory: DirectoryInode, operation: NameOperation): NameOperation {
  for (const change of operation) if (change.directory === directory) setName(directory.durableNames, change);
  return operation.filter((change) => change.directory !== directory);
}

function restoreNames(directory: DirectoryInode): void {
  directory.names.clear();
  for (const [name, inode] of directory.durableNames) {
    directory.names.set(name, inode);
    if (inode.kind === 'directory') restoreNames(inode);
  }
}

function* filesBelow(directory: DirectoryInode): Generator<FileInode> {
  for (const inode of directory.names.values()) {
    if (inode.kind === 'file') yield inode;
    else yield* filesBelow(inode);
  }
}

const sectorBytes = 512;

export type FileOperation =
  | { readonly kind: 'write'; readonly position: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly length: number };

export type PowerCutOptions = {
  /** Whether a write may be torn, so that only a prefix or some of its sectors survive. Default: true. */
  readonly tear?: boolean;
};

/**
 * The content of a file. It consists of the image that running programs see, the durable image, and the unsynced
 * operations that separate the two. A power cut applies, drops or tears each unsynced operation.
 */
export class FileInode {
  readonly kind = 'file';
  readonly number: number;
  /** The number of names and open files that refer to this inode. Its disk space is freed when this reaches zero. */
  users = 0;
  readonly #visible = new ByteImage();
  readonly #durable = new ByteImage();
  #unsynced: FileOperation[] = [];

  constructor(number: number) {
    this.number = number;
  }

  get length(): number {
    return this.#visible.length;
  }

  read(into: Uint8Array, position: number): number {
    return this.#visible.read(into, position);
  }

  /** Applies a write or a truncation. The bytes of a write are not copied, so the caller must not change them. */
  apply(operation: FileOperation): void {
    applyTo(this.#visible, operation);
    this.#unsynced.push(operation);
  }

  /** Starts a sync and returns a function that completes it. Only operations from before the start become durable. */
  startSync(): () => void {
    const covered = new Set(this.#unsynced);
    return () => {
      for (const operation of this.#unsynced) if (covered.has(operation)) applyTo(this.#durable, operation);
      this.#unsynced = this.#unsynced.filter((operation) => !covered.has(operation));
    };
  }

  cutPower(random: Random, { tear = true }: PowerCutOptions): void {
    for (const operation of this.#unsynced) {
      const outcome = random.integer(tear ? 3 : 2);
      if (outcome === 1) applyTo(this.#durable, operation);
      if (outcome === 2 && operation.kind === 'write') tearInto(this.#durable, operation, random);
    }
    this.#unsynced = [];
    this.#visible.copyFrom(this.#durable);
  }

  /** Overwrites synced and unsynced content alike, as a failing medium does. */
  corrupt(position: number, bytes: Uint8Array): void {
    this.#visible.write(bytes, position);
    this.#durable.write(bytes, position);
  }
}

function applyTo(image: ByteImage, operation: FileOperation): void {
  if (operation.kind === 'write') image.write(operation.bytes, operation.position);
  else image.resize(operation.length);
}

type Write = Extract<FileOperation, { kind: 'write' }>;

/**
 * Applies a torn write. Either a prefix survives, or random sectors survive and the file has its full new length. The
 * second case exists because a file system may persist the length without the data.
 */
function tearInto(image: ByteImage, write: Write, random: Random): void {
  const end = write.position + write.bytes.byteLength;
  if (random.integer(2) === 0) {
    image.write(write.bytes.subarray(0, random.integer(write.bytes.byteLength)), write.position);
    return;
  }
  image.resize(Math.max(image.length, end));
  for (let from = write.position; from < end; from = sectorEnd(from)) {
    const kept = write.bytes.subarray(from - write.position, sectorEnd(from) - write.position);
    if (random.integer(2) === 0) image.write(kept, from);
  }
}

function sectorEnd(position: number): number {
  return (Math.floor(position / sectorBytes) + 1) * sectorBytes;
}

/** A byte array that grows as needed. Gaps and truncated parts read as zeros. */
class ByteImage {
  #bytes = new Uint8Array(0);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns the number of bytes copied into `into`. */
  read(into: Uint8Array, position: number): number {
    const found = this.#bytes.subarray(position, Math.max(position, this.#length)).subarray(0, into.byteLength);
    into.set(found);
    return found.byteLength;
  }

  write(bytes: Uint8Array, position: number): void {
    if (bytes.byteLength === 0) return;
    this.resize(Math.max(this.#length, position + bytes.byteLength));
    this.#bytes.set(bytes, position);
  }

  resize(length: number): void {
    if (length > this.#bytes.byteLength) this.#grow(length);
    else if (length < this.#length) this.#bytes.fill(0, length, this.#length);
    this.#length = length;
  }

  copyFrom(other: ByteImage): void {
    this.#bytes = other.#bytes.slice(0, other.#length);
    this.#length = other.#length;
  }

  #grow(length: number): void {
    const grown = new Uint8Array(Math.max(length, 2 * this.#bytes.byteLength));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }
}
