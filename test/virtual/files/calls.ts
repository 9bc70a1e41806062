/** The synchronous functions of `node:fs`, on the virtual tree. It has no symbolic links, and only one user. */
import { basename, dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Descriptor, descriptorOf, firstDescriptor, umask, writableParent } from './descriptors.ts';
import { directoryAt, find, inodeAt, walk } from './disk.ts';
import { SystemError } from './errors.ts';
import { Directory, File, type Inode } from './inodes.ts';
import { kindOf, procFiles, spaceOf, statsOf } from './metadata.ts';
import { isRealPath, realFs } from './real.ts';

type Options = {
  readonly bigint?: boolean;
  readonly encoding?: BufferEncoding | 'buffer';
  readonly flag?: string | number;
  readonly flush?: boolean;
  readonly force?: boolean;
  readonly mode?: number;
  readonly recursive?: boolean;
  readonly throwIfNoEntry?: boolean;
  readonly withFileTypes?: boolean;
};
type TextOptions = Options | BufferEncoding | undefined;
type Position = number | null | undefined;

const optionsOf = (given: TextOptions): Options => (typeof given === 'string' ? { encoding: given } : (given ?? {}));

export function absolute(path: unknown): string {
  return resolve(path instanceof URL ? fileURLToPath(path) : String(path));
}

function stat(path: string, options?: Options) {
  if (options?.throwIfNoEntry === false && walk(path).missing.length > 0) return undefined;
  return statsOf(inodeAt(path), options);
}

/** Returns the topmost directory that a recursive call has created. */
function mkdir(path: string, options: Options | number = {}): string | undefined {
  const { mode = 0o777, recursive = false } = typeof options === 'number' ? { mode: options } : options;
  const found = find(path);
  if (found instanceof Directory && recursive) return undefined;
  if (found !== undefined) throw new SystemError('EEXIST');
  const topmost = recursive ? (mkdir(dirname(path), options) ?? path) : undefined;
  const parent = writableParent(path);
  parent.disk.requireSpace();
  parent.set(basename(path), new Directory(parent.disk, mode & ~umask));
  return topmost;
}

let temporaryFolders = 0;

function mkdtemp(prefix: string): string {
  const path = prefix + String(++temporaryFolders).padStart(6, '0');
  mkdir(path, 0o700);
  return path;
}

function readdir(path: string, given?: TextOptions, top = path): unknown[] {
  const { encoding, recursive, withFileTypes } = optionsOf(given);
  const encode = (name: string) => (encoding === 'buffer' ? Buffer.from(name) : name);
  const entries = [...directoryAt(path).entries].sort(([left], [right]) => (left < right ? -1 : 1));
  return entries.flatMap(([name, inode]) => {
    const entry = withFileTypes
      ? { ...kindOf(inode), name: encode(name), parentPath: path }
      : encode(path === top ? name : join(relative(top, path), name));
    return recursive && inode instanceof Directory ? [entry, ...readdir(join(path, name), given, top)] : [entry];
  });
}

function unlink(path: string): void {
  if (inodeAt(path) instanceof Directory) throw new SystemError('EISDIR');
  writableParent(path).set(basename(path), undefined);
}

function rmdir(path: string): void {
  checkRemovable(directoryAt(path));
  writableParent(path).set(basename(path), undefined);
}

function checkRemovable(directory: Directory): void {
  if (directory === directory.disk.root) throw new SystemError('EBUSY');
  if (directory.entries.size > 0) throw new SystemError('ENOTEMPTY');
}

function rm(path: string, options: Options = {}): void {
  const inode = options.force ? find(path) : inodeAt(path);
  if (inode instanceof Directory && options.recursive) {
    for (const name of [...inode.entries.keys()]) rm(join(path, name), options);
    rmdir(path);
  } else if (inode !== undefined) unlink(path);
}

function rename(from: string, target: unknown): void {
  const to = absolute(target);
  const [inode, replaced, parent] = [inodeAt(from), find(to), writableParent(to)];
  if (inode === replaced) return;
  if (inode === inode.disk.root) throw new SystemError('EBUSY');
  if (inode.disk !== parent.disk) throw new SystemError('EXDEV');
  if (to.startsWith(`${from}/`)) throw new SystemError('EINVAL');
  if (inode instanceof File && replaced instanceof Directory) throw new SystemError('EISDIR');
  if (inode instanceof Directory && replaced !== undefined) checkRemovable(directoryAt(to));
  directoryAt(dirname(from)).move(basename(from), parent, basename(to));
}

function link(from: string, target: unknown): void {
  const to = absolute(target);
  const [inode, parent] = [inodeAt(from), writableParent(to)];
  if (find(to) !== undefined) throw new SystemError('EEXIST');
  if (inode.disk !== parent.disk) throw new SystemError('EXDEV');
  parent.set(basename(to), inode);
}

/** The target may be a real path. */
function copy(from: string, target: unknown): void {
  const [inode, to] = [inodeAt(from), absolute(target)];
  if (inode instanceof Directory) {
    calls.mkdirSync(to, { recursive: true, mode: inode.permissions });
    for (const name of inode.entries.keys()) copy(join(from, name), join(to, name));
  } else calls.writeFileSync(to, readFile(from), { mode: inode.permissions });
}

function withFile<T>(file: string | number, { flag = 'r', mode = 0o666 }: Options, work: (open: Descriptor) => T): T {
  if (typeof file === 'number') return work(descriptorOf(file));
  const descriptor = new Descriptor(file, flag, mode);
  try {
    return work(descriptor);
  } finally {
    descriptor.release();
  }
}

function readRest(descriptor: Descriptor): Buffer {
  const bytes = Buffer.alloc(descriptor.file.content.size);
  return bytes.subarray(0, descriptor.read(bytes));
}

function readFile(file: string | number, given?: TextOptions): Buffer | string {
  const { encoding } = optionsOf(given);
  const generated = procFiles[file]?.();
  const bytes = generated === undefined ? withFile(file, {}, readRest) : Buffer.from(generated);
  return encoding && encoding !== 'buffer' ? bytes.toString(encoding) : bytes;
}

function writeFile(file: string | number, data: string | Uint8Array, given?: TextOptions): void {
  const options = { flag: 'w', ...optionsOf(given) };
  const bytes = typeof data === 'string' ? Buffer.from(data, options.encoding as BufferEncoding) : data;
  withFile(file, options, (descriptor) => {
    for (let done = 0; done < bytes.byteLength;) done += descriptor.write(bytes.subarray(done));
    if (options.flush) descriptor.beginSync()();
  });
}

type Span = [offset?: number, length?: Position, position?: Position];

function spanOf(bytes: Uint8Array, [offset = 0, length, position]: Span): [Uint8Array, number | undefined] {
  if (typeof offset !== 'number') throw new Error('The simulation takes offsets only as separate arguments.');
  const part = bytes.subarray(offset, offset + (length ?? bytes.byteLength));
  return [part, position === -1 ? undefined : (position ?? undefined)];
}

function write(fd: number, data: string | Uint8Array, ...span: Span): number {
  if (typeof data === 'string') return descriptorOf(fd).write(Buffer.from(data), span[0] ?? undefined);
  return descriptorOf(fd).write(...spanOf(data, span));
}

function inodeOf(file: string | number): Inode {
  return typeof file === 'number' ? descriptorOf(file).inode : inodeAt(file);
}

function chmod(file: string | number, mode: number): void {
  inodeOf(file).permissions = mode & 0o7777;
}

function utimes(file: string | number, _accessed: unknown, modified: Date | number): void {
  inodeOf(file).modifiedMs = typeof modified === 'number' ? modified * 1000 : modified.getTime();
}

function truncate(file: string | number, size = 0): void {
  withFile(file, { flag: 'r+' }, (descriptor) => descriptor.truncate(size));
}

function readlink(path: string): never {
  throw new SystemError(find(path) === undefined ? 'ENOENT' : 'EINVAL');
}

const mustExist = (file: string | number) => void inodeOf(file);
const sync = (fd: number) => descriptorOf(fd).beginSync()();

/** The first argument of each is an absolute path or a descriptor. */
const simulated = {
  accessSync: mustExist,
  appendFileSync: (file: string | number, data: string | Uint8Array, options?: TextOptions) =>
    writeFile(file, data, { flag: 'a', ...optionsOf(options) }),
  chmodSync: chmod,
  chownSync: mustExist,
  closeSync: (fd: number) => descriptorOf(fd).release(),
  copyFileSync: copy,
  cpSync: copy,
  existsSync: (path: string) => walk(path).missing.length === 0,
  fchmodSync: chmod,
  fchownSync: mustExist,
  fdatasyncSync: sync,
  fstatSync: (fd: number, options?: Options) => statsOf(inodeOf(fd), options),
  fsyncSync: sync,
  ftruncateSync: truncate,
  futimesSync: utimes,
  linkSync: link,
  lstatSync: stat,
  mkdirSync: mkdir,
  mkdtempSync: mkdtemp,
  openSync: (path: string, flags: string | number = 'r', mode = 0o666) => new Descriptor(path, flags, mode).number,
  readFileSync: readFile,
  readSync: (fd: number, into: Uint8Array, ...span: Span) => descriptorOf(fd).read(...spanOf(into, span)),
  readdirSync: readdir,
  readlinkSync: readlink,
  realpathSync: (path: string) => mustExist(path) ?? path,
  renameSync: rename,
  rmSync: rm,
  rmdirSync: rmdir,
  statSync: stat,
  statfsSync: (path: string) => spaceOf(inodeAt(path).disk),
  truncateSync: truncate,
  unlinkSync: unlink,
  utimesSync: utimes,
  writeFileSync: writeFile,
  writeSync: write,
  writevSync: (fd: number, pieces: readonly Uint8Array[], position?: Position) =>
    descriptorOf(fd).write(Buffer.concat(pieces), position ?? undefined),
};

export type CallName = keyof typeof simulated;
export const callNames = Object.keys(simulated) as CallName[];

/** Routes a call to the virtual tree, or to Node if the file is a real one. */
export function call(name: CallName, given: unknown, ...rest: unknown[]): unknown {
  const file = typeof given === 'number' ? given : absolute(given);
  if (name === 'writeSync' && (file === 1 || file === 2)) return print(file, rest[0] as string | Uint8Array);
  const isReal = typeof file === 'number' ? file >= 0 && file < firstDescriptor : isRealPath(file);
  if (isReal) return Reflect.apply(realFs[name], undefined, [given, ...rest]);
  try {
    return Reflect.apply(simulated[name], undefined, [file, ...rest]);
  } catch (error) {
    if (error instanceof SystemError)
      error.addCall(name.replace('Sync', ''), typeof file === 'string' ? file : undefined);
    throw error;
  }
}

/** Uses the standard streams, which write to the log of the current process. */
function print(fd: 1 | 2, data: string | Uint8Array): number {
  const bytes = Buffer.from(data);
  (fd === 1 ? process.stdout : process.stderr).write(bytes.toString());
  return bytes.byteLength;
}

type Calls = Pick<typeof realFs, CallName>;
export const calls = Object.fromEntries(
  callNames.map((name) => [name, call.bind(undefined, name)]),
) as unknown as Calls;
