/** Files and directories. A name is durable only after its directory has been synced. */
import type { VirtualMachine } from '../machine.ts';
import { random } from '../random.ts';
import { type Content, MemoryContent, pageBytes } from './content.ts';
import type { VirtualDisk } from './disk.ts';

let lastNumber = 1;

export abstract class Inode {
  readonly number = ++lastNumber;
  readonly disk: VirtualDisk;
  readonly createdMs = Date.now();
  modifiedMs = this.createdMs;
  permissions: number;
  /** The number of hard links. */
  links = 0;

  constructor(disk: VirtualDisk, permissions: number) {
    this.disk = disk;
    this.permissions = permissions;
  }

  /** Returns the function that completes the sync. */
  abstract beginSync(): () => void;

  /** Each change that was not synced survives with the given probability. */
  abstract losePower(survival: number): void;
}

export class File extends Inode {
  /** The content is in a real file while SQLite has it open. */
  content: Content = new MemoryContent();
  descriptors = 0;
  #chargedBytes = 0;

  /** Updates the disk's used space. A file without a name occupies it until it is closed. */
  account(): void {
    const bytes = this.links + this.descriptors > 0 ? Math.ceil(this.content.size / pageBytes) * pageBytes : 0;
    this.disk.usedBytes += bytes - this.#chargedBytes;
    this.#chargedBytes = bytes;
  }

  /** The size to which the file can grow. */
  get maxSize(): number {
    return this.#chargedBytes + this.disk.freeBytes;
  }

  beginSync(): () => void {
    return this.content instanceof MemoryContent ? this.content.beginSync() : () => undefined;
  }

  losePower(survival: number): void {
    if (this.content instanceof MemoryContent) this.content.losePower(survival);
  }
}

type Change = {
  readonly directory: Directory;
  readonly name: string;
  readonly inode: Inode | undefined;
  /** The two halves of a rename become durable together. */
  otherHalf?: Change;
};

export class Directory extends Inode {
  entries = new Map<string, Inode>();
  /** The disk that is mounted here. */
  mounted: VirtualDisk | undefined;
  /** The directories that individual machines see in place of this one. */
  readonly covers = new Map<VirtualMachine, Directory>();
  readonly #durable = new Map<string, Inode>();
  /** The changes of each name that are not yet durable, with the oldest first. */
  readonly #unsynced = new Map<string, Change[]>();

  /** Adds, replaces or removes a name. */
  set(name: string, inode: Inode | undefined): Change {
    addLinks(inode, 1);
    addLinks(this.entries.get(name), -1);
    const change = { directory: this, name, inode };
    apply(change, this.entries);
    this.modifiedMs = Date.now();
    this.#unsynced.set(name, [...(this.#unsynced.get(name) ?? []), change]);
    return change;
  }

  move(name: string, target: Directory, newName: string): void {
    const added = target.set(newName, this.entries.get(name));
    const removed = this.set(name, undefined);
    added.otherHalf = removed;
    removed.otherHalf = added;
  }

  beginSync(): () => void {
    const changes = [...this.#unsynced.values()].flat();
    return () => {
      for (const change of changes) this.#persist(change);
    };
  }

  /** Chooses what survives. Since a rename involves two directories, all must have chosen before the first `revert`. */
  losePower(survival: number): void {
    for (const change of [...this.#unsynced.values()].flat()) {
      if (random() < survival) this.#persist(change);
    }
  }

  revert(): void {
    this.entries = new Map(this.#durable);
    this.#unsynced.clear();
  }

  /** Makes a change durable, and with it all earlier changes of the same name. */
  #persist(change: Change): void {
    const waiting = this.#unsynced.get(change.name) ?? [];
    const due = waiting.splice(0, waiting.indexOf(change) + 1);
    if (waiting.length === 0) this.#unsynced.delete(change.name);
    for (const each of due) apply(each, this.#durable);
    for (const { otherHalf } of due) {
      if (otherHalf !== undefined) otherHalf.directory.#persist(otherHalf);
    }
  }
}

function apply({ name, inode }: Change, entries: Map<string, Inode>): void {
  if (inode === undefined) entries.delete(name);
  else entries.set(name, inode);
}

export function addLinks(inode: Inode | undefined, count: number): void {
  if (inode !== undefined) inode.links += count;
  if (inode instanceof File) inode.account();
}

/** Yields an inode and all below it on the same disk, once for each name. */
export function* inodesFrom(inode: Inode): Generator<Inode> {
  yield inode;
  if (!(inode instanceof Directory)) return;
  for (const child of inode.entries.values()) yield* inodesFrom(child);
}
